/**
 * Serves a tree at a mount point, from mount to unmount, and handles the requests that arrive on its control socket.
 */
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
  /** The mount's state directory, which holds the control socket and the changes. */
  readonly stateDirectory: string;
  /** True if the mount never switches to another version. */
  readonly isPinned: boolean;
  /** For a mount that follows new versions: switches to a newer version immediately, if there is one. */
  readonly catchUp: (() => Promise<void>) | null;
  readonly accessMs: number;
  /** Returns the total size of the version in bytes. */
  readonly totalBytes: () => number;
  /** Switches to the version that contains the uploaded changes, and drops the local copy of them. */
  readonly settle: (image: ImageId) => Promise<Outdated>;
  /**
   * Discards the changes. Returns null if the command disconnects before the servers respond. `note` explains why the
   * newest version is not being served.
   */
  readonly discard: (isAwaited: () => boolean) => Promise<Discarded | null>;
  /** Called when an upload or discard has finished and writes resume. */
  readonly released: () => void;
  readonly crashed: (error: unknown) => void;
};

export type Mounted = {
  /** Unmounts the directory, after which `gone` resolves. */
  readonly detach: () => void;
  /** Resolves once the directory is unmounted and no command is uploading or discarding its changes. */
  readonly unmounted: Promise<void>;
  /** Invalidates Linux's caches after a version switch, so that applications see the change immediately. */
  readonly invalidateCaches: (outdated: Outdated) => Promise<void>;
};

/** Margin added to the tree's own timeout, so that the tree fails first with a more specific error. */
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
    stateDirectory: folder,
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
    onUnmounted() {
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
    defaults: { uid, gid, validMs: isPinned ? PINNED_MS : CHANGING_MS },
    usage: () => (tree.changes === null ? { totalBytes: totalBytes(), freeBytes: 0 } : roomAt(folder)),
    deadlineMs: accessMs + LATE_MS,
    catchUp,
    crashed,
  });
  const renew = async ({ names, directories }: Outdated): Promise<void> => {
    // Too many to notify. Linux's caches expire after `CHANGING_MS` anyway.
    if (names.length + directories.length > NOTICES_MAX) return;
    const ofNames = names.map(({ directory: own, name }) => outdatedName(own, name));
    // After an unmount, the descriptor number may belong to another file.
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
          release(); // Resume writes even if no server provides the version, in which case the changes remain.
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
  return accepted({ detach, unmounted: gone, invalidateCaches: renew });
}

function roomAt(folder: string): Room {
  const { bsize, blocks, bavail } = statfsSync(folder);
  return { totalBytes: blocks * bsize, freeBytes: bavail * bsize };
}
