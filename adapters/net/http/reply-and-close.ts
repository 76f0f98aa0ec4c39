/** Sends a final response on a connection and closes it. */
import type { Duplex } from "node:stream";

const LINGER_MS = 1_000; // Time for the response to arrive. Without it, a client could keep the socket open for ever.

export function replyAndClose(socket: Duplex, response: string): void {
  const timer = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once("close", () => clearTimeout(timer));
  socket.end(response);
}
