/**
 * Accepts all connections that wait at a listening socket, at once. Node accepts one in a turn of its event loop: behind
 * thousands of strangers an honest client would wait for as many turns, or find no place in the queue and try again a
 * second later. A connection that is refused here costs no object.
 */
import { type Server, Socket } from "node:net";
import { closeQuietly } from "../os-error.ts";
import { plainHost } from "./address.ts";
import type { Admission, Guest } from "./admission.ts";
import { descriptorOf } from "./descriptor.ts";
import { accept } from "../disk/libc.ts";

const TURN_MS = 2; // the delay of all other connections while new ones are accepted

/** Each admitted connection is given to `welcome`, idle; the server's own listeners hear of it as of any other. */
export function admitAll(
  server: Server,
  admission: Admission,
  welcome: (socket: Socket, guest: Guest) => void,
): void {
  const ours = new WeakSet<Socket>();
  server.on("connection", (first: Socket) => {
    if (ours.has(first)) return;
    ignoreErrors(first);
    const guest = admission.enter(plainHost(first.remoteAddress ?? ""));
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
      const guest = admission.enter(plainHost(next.host));
      if (guest === null) {
        closeQuietly(next.fd);
        continue;
      }
      const socket = socketOf(next.fd);
      if (socket === null) {
        guest.leave();
        continue;
      }
      socket.setNoDelay(true);
      ours.add(socket);
      take(socket, guest);
      server.emit("connection", socket);
    }
  }

  function take(socket: Socket, guest: Guest): void {
    socket.once("close", () => guest.leave());
    guest.idle(() => socket.destroy());
    welcome(socket, guest);
  }
}

/** An `error` event without a listener ends the process. This one stays for the life of the socket, whichever protocol takes it over. */
function ignoreErrors(socket: Socket): Socket {
  return socket.on("error", () => {}); // `close` follows
}

/** Returns null, and closes the descriptor, if Node cannot adopt it. */
function socketOf(fd: number): Socket | null {
  try {
    return ignoreErrors(new Socket({ fd, readable: true, writable: true, allowHalfOpen: true }));
  } catch {
    closeQuietly(fd);
    return null;
  }
}
