/**
 * Distinguishes TLS from plaintext HTTP by the first byte of a connection, which for TLS is the handshake record type
 * (RFC 8446, section 5.1).
 */
import type { Socket } from "node:net";

const HANDSHAKE = 22;
const SILENCE_MS = 5_000; // The same first-byte timeout as in 0.6.12.

/** Peeks at the first byte without consuming it, and calls `tell`. A connection that stays silent is closed instead. */
export function readFirstByte(socket: Socket, tell: (isTls: boolean) => void): void {
  const cut = setTimeout(() => socket.destroy(), SILENCE_MS);
  const fail = (): void => void socket.destroy();
  socket.once("close", () => clearTimeout(cut));
  socket.once("error", fail);
  socket.once("end", fail);
  socket.once("data", (bytes: Buffer) => {
    clearTimeout(cut);
    socket.off("error", fail);
    socket.off("end", fail);
    socket.pause();
    socket.unshift(bytes);
    tell(bytes[0] === HANDSHAKE);
  });
}
