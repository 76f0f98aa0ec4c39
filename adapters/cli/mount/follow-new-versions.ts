/**
 * Implements `ciruela mount --follow`: polls the cluster and switches the mount to each newer version until it is
 * unmounted.
 */
import { setTimeout } from "node:timers/promises";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { Result } from "../../../kernel/core/base/result.ts";
import { pollDelayMs } from "../../../kernel/client/watch/watcher.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { createVersionPoller, type VersionPollOptions } from "../../client/read/poll-version.ts";

export type FollowOptions = {
  readonly from: VersionPollOptions;
  readonly path: VPath;
  readonly newest: () => Promise<Result<VersionReader, ReadErrorCode>>;
  readonly reporter: Reporter;
  /** Switches the mount to the given version. */
  readonly switchTo: (version: VersionReader) => Promise<void>;
  readonly unmounted: AbortSignal;
};

/**
 * Starts polling, and returns a function that polls immediately. That function resolves once the mount has switched to a
 * newer version, or once the poll has found none.
 */
export function followVersions(
  first: VersionReader,
  { from, path, newest, reporter, switchTo, unmounted }: FollowOptions,
): () => Promise<void> {
  const { poll } = createVersionPoller(path, from);
  let currentImage = first.index.image;
  let lastFailedImage: ImageId | null = null;
  let isGone = false;
  let pollInFlight: Promise<void> | null = null;

  async function checkForUpdate(): Promise<void> {
    const response = await poll();
    if (response.kind === "nothing" && !isGone)
      reporter.note(
        `warning: the server no longer has ${printable(path)}, which may have been deleted or have expired: the mount shows its last version until the next deployment`,
      );
    if (response.kind === "nothing" || response.kind === "version") isGone = response.kind === "nothing";
    const image = response.kind === "version" ? response.version.image : currentImage;
    if (unmounted.aborted || image === currentImage) return;
    const opened = await newest();
    if (opened.ok && !unmounted.aborted) {
      currentImage = opened.value.index.image;
      await switchTo(opened.value);
    } else if (!opened.ok && lastFailedImage !== image) {
      lastFailedImage = image;
      reporter.note(`warning: cannot switch to the newer version ${image} yet: ${opened.code}`);
    }
  }

  /** Starts a poll unless one is already in flight, so that concurrent callers share a single request. */
  const catchUp = (): Promise<void> => {
    pollInFlight ??= checkForUpdate().finally(() => (pollInFlight = null));
    return pollInFlight;
  };

  async function pollUntilUnmounted(): Promise<void> {
    while (!unmounted.aborted) {
      const startedAt = performance.now();
      await catchUp();
      const delayMs = pollDelayMs(performance.now() - startedAt);
      await setTimeout(delayMs, undefined, { signal: unmounted }).catch(() => {}); // The sleep is aborted on unmount.
    }
  }

  void pollUntilUnmounted();
  return catchUp;
}
