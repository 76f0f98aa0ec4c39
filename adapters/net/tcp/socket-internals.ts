/**
 * Reads two values from Node's internal socket handles that have no public API: the file descriptor and the number of
 * bytes sent.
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

/** Finds a UDP socket's internal state by its symbol, because reading `_handle` prints a deprecation warning. */
function stateOf(socket: DatagramSocket): unknown {
  const state = Object.getOwnPropertySymbols(socket).find(
    ({ description }) => description === "state symbol",
  );
  return state === undefined ? null : readProperty(socket, state);
}

function readProperty(holder: unknown, name: string | symbol): unknown {
  return typeof holder === "object" && holder !== null ? Reflect.get(holder, name) : null;
}
