/**
 * Finds the TCP socket underneath a TLS session. Only that socket can be reset, has a descriptor, and knows how many
 * bytes were sent.
 */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { TLSSocket } from "node:tls";

/**
 * Returns the TCP socket underneath a stream. Returns null if the stream is not a socket, or if Node's internals have
 * changed.
 */
export function rawSocketOf(stream: Duplex): Socket | null {
  if (!(stream instanceof Socket)) return null;
  if (!(stream instanceof TLSSocket)) return stream;
  const raw: unknown = Reflect.get(stream, "_parent"); // Node has no public API for the underlying socket.
  return raw instanceof Socket ? raw : null;
}
