/**
 * Drains the accept queue of a listening socket in batches. Node accepts only one connection per event loop iteration.
 * During a connection flood, a legitimate client would wait for thousands of iterations, or find the queue full and
 * retry a second later. Connections that we reject here never get a socket object.
 */
import { type Server, Socket } from "node:net";
import { closeQuietly } from "../os-error.ts";
import { plainHost } from "./address.ts";
import type { Admission, Guest } from "./admission.ts";
import { descriptorOf } from "./descriptor.ts";
import { accept } from "../disk/libc.ts";

const TURN_MS = 2; // Longest time that accepting may delay existing connections.

/**
 * Passes each admitted connection to `welcome`, marked as idle. The server's `connection` listeners are called as
 * usual.
 */
export function admitAll(
  server: Server,
  admission: Admission,
  welcome: (socket: Socket, guest: Guest) => void,
): void {
  const ours = new WeakSet<Socket>();
  server.on("connection", (first: Socket) => {
    if (ours.has(first)) return;
    ignoreErrors(first);
    const guest = admission.acquire(plainHost(first.remoteAddress ?? ""));
    if (guest === null) first.destroy();
    else take(first, guest);
    acceptOthers();
  });

  function acceptOthers(): void {
    const listener = descriptorOf(server);
    if (listener === null) return;
    for (const end = performance.now() + TURN_MS; performance.now() < end; ) {
      const next = accept(listener);
      if (next === null) return;
      const guest = admission.acquire(plainHost(next.host));
      if (guest === null) {
        closeQuietly(next.fd);
        continue;
      }
      const socket = socketOf(next.fd);
      if (socket === null) {
        guest.release();
        continue;
      }
      socket.setNoDelay(true);
      ours.add(socket);
      take(socket, guest);
      server.emit("connection", socket);
    }
  }

  function take(socket: Socket, guest: Guest): void {
    socket.once("close", () => guest.release());
    guest.markIdle(() => socket.destroy());
    welcome(socket, guest);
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
