/**
 * Uses the parts of Node's sockets that have no public API: the file descriptor, the number of bytes sent, and
 * caller-supplied read buffers for a socket that already exists.
 */
import { Socket as DatagramSocket } from "node:dgram";
import type { Server, Socket } from "node:net";

/** Returns the file descriptor, or null if the socket is closed or Node's internals have changed. */
export function descriptorOf(owner: Server | Socket | DatagramSocket): number | null {
  const handle =
    owner instanceof DatagramSocket ? readProperty(stateOf(owner), "handle") : readProperty(owner, "_handle");
  const fd = readProperty(handle, "fd");
  return typeof fd === "number" && fd >= 0 ? fd : null;
}

/**
 * Returns the number of bytes that the operating system has accepted for sending. Node itself reports a long message
 * only once all of it is written. Returns 0 if the socket is closed or Node's internals have changed.
 */
export function bytesSentOf(socket: Socket): number {
  const handle = readProperty(socket, "_handle");
  const [written, queued] = [readProperty(handle, "bytesWritten"), readProperty(handle, "writeQueueSize")];
  return typeof written === "number" && typeof queued === "number" ? written - queued : 0;
}

/**
 * Applies the `onread` option of `net.connect` to an existing socket: each read goes into the buffer that `nextBuffer`
 * returns, and is reported to `onRead` instead of the stream. Does nothing if Node's internals have changed.
 */
export function readIntoOwnBuffers(
  socket: Socket,
  nextBuffer: () => Uint8Array,
  onRead: (count: number) => boolean,
): void {
  const handle = readProperty(socket, "_handle");
  const useUserBuffer = readProperty(handle, "useUserBuffer");
  const [buffer, callback, generator] = ["kBuffer", "kBufferCb", "kBufferGen"].map((name) =>
    symbolOf(socket, name),
  );
  if (typeof useUserBuffer !== "function") return;
  if (buffer === undefined || callback === undefined || generator === undefined) return;
  const first = nextBuffer();
  Object.assign(socket, { [buffer]: first, [callback]: onRead, [generator]: nextBuffer });
  Reflect.apply(useUserBuffer, handle, [first]);
}

/** Finds a UDP socket's internal state by its symbol, because reading `_handle` prints a deprecation warning. */
function stateOf(socket: DatagramSocket): unknown {
  const state = symbolOf(socket, "state symbol");
  return state === undefined ? null : readProperty(socket, state);
}

function symbolOf(holder: object, name: string): symbol | undefined {
  return Object.getOwnPropertySymbols(holder).find(({ description }) => description === name);
}

function readProperty(holder: unknown, name: string | symbol): unknown {
  return typeof holder === "object" && holder !== null ? Reflect.get(holder, name) : null;
}
