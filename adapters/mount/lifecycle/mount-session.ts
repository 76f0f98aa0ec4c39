/**
 * Serves a tree at a mount point, from mount to unmount, and handles the requests that arrive on its control socket.
 */
import { statfsSync } from "node:fs";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import { describeOsError } from "../../process/io/os-error.ts";
import {
  type ControlServer,
  type ControlRequest,
  startControlServer,
  type ControlResponse,
} from "./control-socket.ts";
import type { MountFileSystem } from "../file-system-interface.ts";
import { mountFuse } from "../fuse/mount-unmount.ts";
import { openFuseChannel } from "../fuse/device-channel.ts";
import {
  encodeDirectoryInvalidation,
  encodeEntryInvalidation,
  type FileSystemUsage,
} from "../fuse/protocol.ts";
import { createFuseDispatcher, type FuseDispatcher } from "../fuse/request-dispatcher.ts";
import type { StaleEntries } from "../tree/versions/switch-version.ts";

export type DiscardResult = { readonly outdated: StaleEntries; readonly note?: string };

export type MountSessionOptions = {
  readonly directory: string;
  readonly isShared: boolean;
  readonly tree: MountFileSystem;
  /** The mount's state directory, which holds the control socket and the changes. */
  readonly stateDirectory: string;
  /** True if the mount never switches to another version. */
  readonly isPinned: boolean;
  /** For a mount that follows new versions: switches to a newer version immediately, if there is one. */
  readonly catchUp: (() => Promise<void>) | null;
  readonly accessMs: number;
  /** Returns the total size of the version in bytes. */
  readonly totalBytes: () => number;
  /**
   * After a commit, switches to the image that contains the uploaded changes and deletes the local copy of those
   * changes.
   */
  readonly settle: (image: ImageId) => Promise<StaleEntries>;
  /**
   * Discards the changes. Returns null if the command disconnects before the servers respond. `note` explains why the
   * newest version is not being served.
   */
  readonly discard: (isConnected: () => boolean) => Promise<DiscardResult | null>;
  /** Called when an upload or discard has finished and writes resume. */
  readonly released: () => void;
  readonly crashed: (error: unknown) => void;
};

export type MountSession = {
  /** Unmounts the directory, after which `unmounted` resolves. */
  readonly detach: () => void;
  /** Resolves once the directory is unmounted and no command is uploading or discarding its changes. */
  readonly unmounted: Promise<void>;
  /** Invalidates Linux's caches after a version switch, so that applications see the change immediately. */
  readonly invalidateCaches: (stale: StaleEntries) => Promise<void>;
};

/**
 * The FUSE request timeout exceeds the timeout for reading blocks by this much, so that the read fails first with a
 * more specific error.
 */
const TIMEOUT_MARGIN_MS = 10_000;
const PINNED_CACHE_TIMEOUT_MS = 86_400_000;
const CACHE_TIMEOUT_MS = 1_000;
const INVALIDATIONS_MAX = 1_000;

export async function mountTree(
  options: MountSessionOptions,
): Promise<Result<MountSession, "destination" | "local_disk">> {
  const { directory, isShared, tree, stateDirectory, isPinned, catchUp, crashed } = options;
  const fuseMount = await mountFuse({ directory, isShared, isReadOnly: tree.changes === null });
  if (!fuseMount.ok) return fuseMount;
  const { fd, close } = fuseMount.value;
  let resolveUnmounted = (): void => {};
  let isOpen = true;
  const unmounted = new Promise<void>((done) => (resolveUnmounted = done));
  const channel = openFuseChannel(fd, {
    handle: (request) => requests.handle(request),
    isWaiting: () => requests.isWaiting(),
    onUnmounted() {
      requests.fail();
      const controlClosed = control?.close();
      isOpen = false;
      close();
      void Promise.resolve(controlClosed).then(resolveUnmounted);
    },
  });
  const detach = (): void => {
    fuseMount.value.detach();
    channel.end();
  };
  const [uid, gid] = [process.geteuid?.() ?? 0, process.getegid?.() ?? 0];
  const requests: FuseDispatcher = createFuseDispatcher(channel, {
    files: tree,
    defaults: { uid, gid, validMs: isPinned ? PINNED_CACHE_TIMEOUT_MS : CACHE_TIMEOUT_MS },
    usage: () =>
      tree.changes === null
        ? { totalBytes: options.totalBytes(), freeBytes: 0 }
        : diskUsageAt(stateDirectory),
    deadlineMs: options.accessMs + TIMEOUT_MARGIN_MS,
    catchUp,
    crashed,
  });
  const invalidateCaches = async ({ names, directories }: StaleEntries): Promise<void> => {
    // Skip the invalidations if there are too many. Linux's cached entries expire after `CACHE_TIMEOUT_MS` anyway.
    if (names.length + directories.length > INVALIDATIONS_MAX) return;
    const entryInvalidations = names.map(({ directory: parent, name }) =>
      encodeEntryInvalidation(parent, name),
    );
    // Stop sending after an unmount, because the FUSE descriptor's number may have been reused for another file.
    for (const notification of [...entryInvalidations, ...directories.map(encodeDirectoryInvalidation)])
      if (isOpen) await channel.notify(notification);
  };
  const release = (): void => {
    options.released();
    requests.release();
  };
  const handleControlRequest = async (
    controlRequest: ControlRequest,
    isConnected: () => boolean,
  ): Promise<ControlResponse> => {
    switch (controlRequest.ask) {
      case "hold":
        requests.hold();
        break;
      case "settle":
        try {
          await invalidateCaches(await options.settle(controlRequest.image));
        } finally {
          release(); // Resume writes even if no server provides the version, in which case the changes remain.
        }
        break;
      case "discard": {
        const discarded = await options.discard(isConnected);
        if (discarded === null) break;
        const { outdated: stale, ...more } = discarded;
        await invalidateCaches(stale);
        options.released();
        return { trouble: null, ...more };
      }
      case "end":
        detach();
        break;
    }
    return { trouble: null };
  };
  const control: ControlServer | null = await startControlServer(
    stateDirectory,
    (controlRequest, isConnected) =>
      handleControlRequest(controlRequest, isConnected).catch((error: unknown) => ({
        trouble: describeOsError(error) ?? (error instanceof Error ? error.message : String(error)),
      })),
    release,
  );
  return okResult({ detach, unmounted, invalidateCaches });
}

function diskUsageAt(stateDirectory: string): FileSystemUsage {
  const { bsize, blocks, bavail } = statfsSync(stateDirectory);
  return { totalBytes: blocks * bsize, freeBytes: bavail * bsize };
}
