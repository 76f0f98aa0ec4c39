/**
 * Distinguishes TLS from plaintext HTTP by the first byte of a connection, which for TLS is the handshake record type
 * (RFC 8446, section 5.1).
 */
import type { Socket } from "node:net";

const TLS_HANDSHAKE_RECORD = 22;
const FIRST_BYTE_TIMEOUT_MS = 5_000; // The same first-byte timeout as in 0.6.12.

/** Peeks at the first byte without consuming it, and calls `onDetected`. A connection that stays silent is closed instead. */
export function sniffTls(socket: Socket, onDetected: (isTls: boolean) => void): void {
  const timer = setTimeout(() => socket.destroy(), FIRST_BYTE_TIMEOUT_MS);
  const fail = (): void => void socket.destroy();
  socket.once("close", () => clearTimeout(timer));
  socket.once("error", fail);
  socket.once("end", fail);
  socket.once("data", (bytes: Buffer) => {
    clearTimeout(timer);
    socket.off("error", fail);
    socket.off("end", fail);
    socket.pause();
    socket.unshift(bytes);
    onDetected(bytes[0] === TLS_HANDSHAKE_RECORD);
  });
}
