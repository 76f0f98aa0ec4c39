/**
 * Drains the accept queue of a listening socket in batches. Node accepts only one connection per event loop iteration.
 * During a connection flood, a legitimate client would wait for thousands of iterations, or find the queue full and
 * retry a second later. Connections that we reject here never get a socket object.
 */
import { type Server, Socket } from "node:net";
import { closeQuietly } from "../../process/io/os-error.ts";
import { unmapIPv4 } from "../address.ts";
import type { ConnectionLimiter, ConnectionSlot } from "./connection-limiter.ts";
import { descriptorOf } from "./socket-internals.ts";
import { accept } from "../../process/libc.ts";

const BATCH_MS = 2; // Longest time that accepting may delay existing connections.

/**
 * Passes each admitted connection to `onAccepted`, marked as idle. The server's `connection` listeners are called as
 * usual.
 */
export function acceptInBatches(
  server: Server,
  limiter: ConnectionLimiter,
  onAccepted: (socket: Socket, slot: ConnectionSlot) => void,
): void {
  const acceptedByUs = new WeakSet<Socket>();
  server.on("connection", (first: Socket) => {
    if (acceptedByUs.has(first)) return;
    ignoreErrors(first);
    const slot = limiter.acquire(unmapIPv4(first.remoteAddress ?? ""));
    if (slot === null) first.destroy();
    else register(first, slot);
    drainAcceptQueue();
  });

  function drainAcceptQueue(): void {
    const listener = descriptorOf(server);
    if (listener === null) return;
    for (const end = performance.now() + BATCH_MS; performance.now() < end;) {
      const next = accept(listener);
      if (next === null) return;
      const slot = limiter.acquire(unmapIPv4(next.host));
      if (slot === null) {
        closeQuietly(next.fd);
        continue;
      }
      const socket = socketOf(next.fd);
      if (socket === null) {
        slot.release();
        continue;
      }
      socket.setNoDelay(true);
      acceptedByUs.add(socket);
      register(socket, slot);
      server.emit("connection", socket);
    }
  }

  function register(socket: Socket, slot: ConnectionSlot): void {
    socket.once("close", () => slot.release());
    slot.markIdle(() => socket.destroy());
    onAccepted(socket, slot);
  }
}

/**
 * Adds a permanent `error` listener, whichever protocol takes over the socket. An unhandled `error` would crash the
 * process.
 */
function ignoreErrors(socket: Socket): Socket {
  return socket.on("error", () => {}); // A `close` event follows every error.
}

/** Wraps a descriptor in a socket. If Node cannot adopt it, closes the descriptor and returns null. */
function socketOf(fd: number): Socket | null {
  try {
    return ignoreErrors(new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }));
  } catch {
    closeQuietly(fd);
    return null;
  }
}
