/** What the handles below Node's sockets know and it has no name for: the file descriptor, and how much has gone out. */
import { Socket as DatagramSocket } from "node:dgram";
import type { Server, Socket } from "node:net";

/** Null of what has ended, or of a Node that keeps it elsewhere. */
export function descriptorOf(owner: Server | Socket | DatagramSocket): number | null {
  const handle = owner instanceof DatagramSocket ? get(stateOf(owner), "handle") : get(owner, "_handle");
  const fd = get(handle, "fd");
  return typeof fd === "number" && fd >= 0 ? fd : null;
}

/**
 * Bytes that the system has taken to send. Node tells of a long message only when all of it has gone out.
 * 0 of what has ended, or of a Node that keeps it elsewhere.
 */
export function takenOf(socket: Socket): number {
  const handle = get(socket, "_handle");
  const [given, queued] = [get(handle, "bytesWritten"), get(handle, "writeQueueSize")];
  return typeof given === "number" && typeof queued === "number" ? given - queued : 0;
}

/** A socket of datagrams prints a warning when its handle is read by the old name. */
function stateOf(socket: DatagramSocket): unknown {
  const state = Object.getOwnPropertySymbols(socket).find(
    ({ description }) => description === "state symbol",
  );
  return state === undefined ? null : get(socket, state);
}

function get(holder: unknown, name: string | symbol): unknown {
  return typeof holder === "object" && holder !== null ? Reflect.get(holder, name) : null;
}
