/**
 * The control protocol between CLI commands and the background process of a mount: one JSON line per request and
 * response, over a Unix socket in the mount's state directory.
 *
 * If a command disconnects without finishing, its hold on the mount is released. Other releases speak this protocol
 * too, so its field names are frozen.
 */
import { openSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { ImageId } from "../../kernel/ids.ts";
import { closeQuietly, removeQuietly } from "../os-error.ts";

/** A control request. On the wire, the field `ask` holds the request type. */
export type Demand =
  /** Blocks writes to the mount until the connection closes or another request follows. */
  | { readonly ask: "hold" }
  /** Notifies the mount that its changes were uploaded as this image. */
  | { readonly ask: "settle"; readonly image: ImageId }
  | { readonly ask: "discard" }
  /** Unmounts without uploading. */
  | { readonly ask: "end" };

/**
 * A control response. `trouble` is the error message, or null on success. `note` is an additional message for the user.
 */
export type Reply = { readonly trouble: string | null; readonly note?: string };

export type Control = {
  /**
   * Stops accepting commands. Resolves once the last command has finished, because that command owns the changes until
   * then.
   */
  close(): Promise<void>;
};
export type Talk = {
  request(demand: Demand): Promise<Reply>;
  close(): void;
  /** Resolves when either side closes the connection. */
  readonly closed: Promise<void>;
};

/** File name of the control socket, which exists while the directory is mounted. */
export const CONTROL = "control";
/** Error for a command that arrives just after an unmount. */
export const ENDED = "the mount process has exited";
export const BUSY = "another command is uploading its changes: try again when it has finished";

/**
 * Builds a short path to the socket through a descriptor of its directory, because socket paths are limited to 107
 * bytes.
 * @param use  called with that path
 */
function withSocketName<T>(folder: string, use: (name: string, close: () => void) => T): T {
  const fd = openSync(folder, "r");
  let isOpen = true;
  return use(`/proc/self/fd/${fd}/${CONTROL}`, () => {
    if (isOpen) closeQuietly(fd);
    isOpen = false; // Avoid a double close if the connection fails after it was established.
  });
}

/**
 * Parses each line as JSON, and destroys the socket on invalid JSON, which a killed peer can leave. Socket errors are
 * ignored because `close` follows them.
 */
function onMessage(socket: Socket, take: (message: unknown) => void): void {
  createInterface(socket)
    .on("error", () => {})
    .on("line", (line) => {
      let message: unknown;
      try {
        message = JSON.parse(line);
      } catch {
        socket.destroy();
        return;
      }
      take(message);
    });
}

/**
 * Starts the control server. Only one command at a time can hold the mount, and the others are refused meanwhile.
 * @param answer   handles a request; `isAwaited` returns true while the command is still connected
 * @param dropped  called when the holding command disconnects without an upload
 */
export function openControl(
  folder: string,
  answer: (demand: Demand, isAwaited: () => boolean) => Promise<Reply>,
  dropped: () => void,
): Promise<Control> {
  rmSync(join(folder, CONTROL), { force: true });
  const sockets = new Set<Socket>();
  let holder: Socket | null = null;
  /**
   * True while the mount is switching versions or discarding changes, which leaves the changes directory temporarily
   * inconsistent.
   */
  let isAnswering = false;
  let closed: (() => void) | null = null;

  function closeIfFree(): void {
    if (closed === null || holder !== null || isAnswering) return;
    for (const socket of sockets) socket.end();
    closed();
  }

  async function reply(socket: Socket, demand: Demand): Promise<Reply> {
    if (closed !== null && holder !== socket) return { trouble: ENDED };
    if (isAnswering || (holder !== null && holder !== socket)) return { trouble: BUSY };
    holder = demand.ask === "hold" ? socket : null;
    isAnswering = holder === null;
    return answer(demand, () => sockets.has(socket)).finally(() => (isAnswering = false));
  }

  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {}); // A `close` event always follows.
    socket.on("close", () => {
      sockets.delete(socket);
      if (holder !== socket) return;
      holder = null;
      dropped();
      closeIfFree();
    });
    onMessage(socket, (message) => {
      void reply(socket, message as Demand).then((said) => {
        socket.write(`${JSON.stringify(said)}\n`);
        closeIfFree();
      });
    });
  });
  return withSocketName(folder, (name, close) => {
    return new Promise((done, fail) => {
      server.on("error", fail); // After `listen` succeeds, an error affects only one accept.
      server.listen(name, () => {
        close();
        done({
          close() {
            server.close();
            removeQuietly(join(folder, CONTROL));
            return new Promise((isFree) => {
              closed = isFree;
              closeIfFree();
            });
          },
        });
      });
    });
  });
}

/** Connects to a mount's control socket. Resolves with null if no process is serving the mount. */
export function talkTo(folder: string): Promise<Talk | null> {
  return new Promise((done) => {
    let opened: { readonly name: string; readonly close: () => void };
    try {
      opened = withSocketName(folder, (name, close) => ({ name, close }));
    } catch {
      return done(null); // The state directory does not exist.
    }
    const socket = connect(opened.name);
    const waiting: ((reply: Reply) => void)[] = [];
    const end = (): void => {
      for (const give of waiting.splice(0)) give({ trouble: ENDED });
    };
    socket.once("error", () => {
      opened.close();
      done(null);
    });
    socket.once("connect", () => {
      opened.close();
      onMessage(socket, (message) => waiting.shift()?.(message as Reply));
      done({
        closed: new Promise((ended) => socket.once("close", () => ended())),
        request: (demand) =>
          new Promise((give) => {
            if (!socket.writable) return give({ trouble: ENDED });
            waiting.push(give);
            socket.write(`${JSON.stringify(demand)}\n`);
          }),
        close: () => socket.end(),
      });
    });
    socket.on("close", end);
  });
}
