/** A tree at a directory of this machine, from the mount to its end, and what later commands ask of it. */
import { statfsSync } from "node:fs";
import type { ImageId } from "../../kernel/ids.ts";
import { type Result, accepted } from "../../kernel/result.ts";
import { describeOsError } from "../os-error.ts";
import { type Control, type Demand, openControl, type Reply } from "./control.ts";
import type { FileSystem } from "./file-system.ts";
import { attach } from "./fuse/attach.ts";
import { openChannel } from "./fuse/channel.ts";
import { outdatedDirectory, outdatedName, type Room } from "./fuse/protocol.ts";
import { createRequests, type Requests } from "./fuse/requests.ts";
import type { Outdated } from "./tree/move-on.ts";

export type Discarded = { readonly outdated: Outdated; readonly note?: string };

export type MountedOptions = {
  readonly directory: string;
  readonly isShared: boolean;
  readonly tree: FileSystem;
  /** For the socket, and for the changes. */
  readonly folder: string;
  /** The version is the same as long as the mount. */
  readonly isPinned: boolean;
  /** Of a mount that follows: shows a newer version now, if there is one. */
  readonly catchUp: (() => Promise<void>) | null;
  readonly accessMs: number;
  /** Bytes of the version. */
  readonly totalBytes: () => number;
  /** Shows the version that the changes were uploaded with, without the changes. */
  readonly settle: (image: ImageId) => Promise<Outdated>;
  /** Drops the changes, unless the command has ended before the servers answer: then null. `note`: why the newest version is not shown. */
  readonly discard: (isAwaited: () => boolean) => Promise<Discarded | null>;
  /** An upload of the changes has ended: programs go on. */
  readonly released: () => void;
  readonly crashed: (error: unknown) => void;
};

export type Mounted = {
  /** Takes the directory away; `gone` follows. */
  readonly detach: () => void;
  /** The directory is not mounted any more, and no command uploads or drops its changes. */
  readonly gone: Promise<void>;
  /** The tree has changed by itself: programs see it at once. */
  readonly renew: (outdated: Outdated) => Promise<void>;
};

/** Longer than a request of the tree waits for servers, which knows better why it fails. */
const LATE_MS = 10_000;
const PINNED_MS = 86_400_000;
const CHANGING_MS = 1_000;
const NOTICES_MAX = 1_000;

export async function mountTree(
  options: MountedOptions,
): Promise<Result<Mounted, "destination" | "local_disk">> {
  const {
    directory,
    isShared,
    tree,
    folder,
    isPinned,
    catchUp,
    accessMs,
    totalBytes,
    settle,
    discard,
    released,
    crashed,
  } = options;
  const attached = await attach({ directory, isShared, isReadOnly: tree.changes === null });
  if (!attached.ok) return attached;
  const { fd, close } = attached.value;
  let ended = (): void => {};
  let isOpen = true;
  const gone = new Promise<void>((done) => (ended = done));
  const channel = openChannel(fd, {
    handle: (request) => requests.handle(request),
    isWaiting: () => requests.isWaiting(),
    gone() {
      requests.fail();
      const free = control?.close();
      isOpen = false;
      close();
      void Promise.resolve(free).then(ended);
    },
  });
  const detach = (): void => {
    attached.value.detach();
    channel.end();
  };
  const [uid, gid] = [process.geteuid?.() ?? 0, process.getegid?.() ?? 0];
  const requests: Requests = createRequests(channel, {
    files: tree,
    sight: { uid, gid, validMs: isPinned ? PINNED_MS : CHANGING_MS },
    room: () => (tree.changes === null ? { totalBytes: totalBytes(), freeBytes: 0 } : roomAt(folder)),
    deadlineMs: accessMs + LATE_MS,
    catchUp,
    crashed,
  });
  const renew = async ({ names, directories }: Outdated): Promise<void> => {
    if (names.length + directories.length > NOTICES_MAX) return; // the system asks again after `CHANGING_MS`
    const ofNames = names.map(({ directory: own, name }) => outdatedName(own, name));
    // After an unmount another file may have the number of the descriptor.
    for (const notice of [...ofNames, ...directories.map(outdatedDirectory)])
      if (isOpen) await channel.notify(notice);
  };
  const release = (): void => {
    released();
    requests.release();
  };
  const answer = async (demand: Demand, isAwaited: () => boolean): Promise<Reply> => {
    switch (demand.ask) {
      case "hold":
        requests.hold();
        break;
      case "settle":
        try {
          await renew(await settle(demand.image));
        } finally {
          release(); // also when no server gives the version: the changes stay then
        }
        break;
      case "discard": {
        const discarded = await discard(isAwaited);
        if (discarded === null) break;
        const { outdated, ...more } = discarded;
        await renew(outdated);
        released();
        return { trouble: null, ...more };
      }
      case "end":
        detach();
        break;
    }
    return { trouble: null };
  };
  const control: Control | null = await openControl(
    folder,
    (demand, isAwaited) =>
      answer(demand, isAwaited).catch((error: unknown) => ({
        trouble: describeOsError(error) ?? (error instanceof Error ? error.message : String(error)),
      })),
    release,
  );
  return accepted({ detach, gone, renew });
}

function roomAt(folder: string): Room {
  const { bsize, blocks, bavail } = statfsSync(folder);
  return { totalBytes: blocks * bsize, freeBytes: bavail * bsize };
}
