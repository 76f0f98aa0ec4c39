/**
 * How a later command speaks with the process of a mount: one line of JSON each way, over a socket in the folder of the mount. A command that
 * ends without a word takes back what it has begun.
 */
import { openSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { ImageId } from "../../kernel/ids.ts";
import { closeQuietly, removeQuietly } from "../os-error.ts";

export type Demand =
  /** Changes wait until the connection ends, or one of the others follows. */
  | { readonly ask: "hold" }
  /** The changes were uploaded, and are in this version. */
  | { readonly ask: "settle"; readonly image: ImageId }
  | { readonly ask: "discard" }
  /** Takes the mount away, without an upload. */
  | { readonly ask: "end" };

/** `trouble`: null when it is done; else why not. `note`: what else the user has to know. */
export type Reply = { readonly trouble: string | null; readonly note?: string };

export type Control = {
  /** No command begins from now on. Resolves when the last one has ended: until then the changes are its own. */
  close(): Promise<void>;
};
export type Talk = {
  ask(demand: Demand): Promise<Reply>;
  close(): void;
  /** The mount has ended, or this side has. */
  readonly closed: Promise<void>;
};

/** A socket, as long as the directory is mounted. */
export const CONTROL = "control";
/** Of a command that came just after an unmount. */
export const ENDED = "the mount process has exited";
export const BUSY = "another command is uploading its changes: try again when it has finished";

/**
 * The name of a socket has at most 107 bytes: a short one leads to any folder through its open descriptor.
 * @param use  called with that name
 */
function withSocketName<T>(folder: string, use: (name: string, close: () => void) => T): T {
  const fd = openSync(folder, "r");
  let isOpen = true;
  return use(`/proc/self/fd/${fd}/${CONTROL}`, () => {
    if (isOpen) closeQuietly(fd);
    isOpen = false; // a connection may fail after it was made
  });
}

/** A peer that is killed in the middle of a line leaves invalid JSON. Errors of the socket are followed by its `close`. */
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
 * One command at a time has changes deferred: others are refused meanwhile.
 * @param answer   `isAwaited`: the command has not ended yet
 * @param dropped  it has ended without an upload
 */
export function openControl(
  folder: string,
  answer: (demand: Demand, isAwaited: () => boolean) => Promise<Reply>,
  dropped: () => void,
): Promise<Control> {
  rmSync(join(folder, CONTROL), { force: true });
  const sockets = new Set<Socket>();
  let holder: Socket | null = null;
  /** While changes are settled or dropped, their folder is not whole. */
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
    socket.on("error", () => {}); // `close` follows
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
      server.on("error", fail); // a later error belongs to one accept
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

/** Null when no process has the mount. */
export function talkTo(folder: string): Promise<Talk | null> {
  return new Promise((done) => {
    let opened: { readonly name: string; readonly close: () => void };
    try {
      opened = withSocketName(folder, (name, close) => ({ name, close }));
    } catch {
      return done(null); // there is no folder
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
        ask: (demand) =>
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
