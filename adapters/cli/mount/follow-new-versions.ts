/**
 * Implements `ciruela mount --follow`: polls the cluster and switches the mount to each newer version until it is
 * unmounted.
 */
import { setTimeout } from "node:timers/promises";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { Result } from "../../../kernel/core/base/result.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import type { MountCommand } from "./options.ts";
import { createVersionPoller } from "../../client/read/poll-version.ts";

export type FollowOptions = {
  readonly command: MountCommand;
  readonly path: VPath;
  readonly newest: () => Promise<Result<VersionReader, ReadErrorCode>>;
  readonly reporter: Reporter;
  /** Switches the mount to the given version. */
  readonly switchTo: (version: VersionReader) => Promise<void>;
  readonly gone: Promise<void>;
};

export type VersionFollower = {
  /**
   * Polls the cluster for a newer version immediately. Resolves once the mount has switched to that version, or once
   * the poll has found none.
   */
  catchUp(): Promise<void>;
};

const POLL_INTERVAL_MS = 1_000;
const POLL_BACKOFF_FACTOR = 20; // The delay between polls is at least this multiple of the time that the last poll took.

export function followVersions(
  first: VersionReader,
  { command, path, newest, reporter, switchTo, gone }: FollowOptions,
): VersionFollower {
  const { access, clusters } = command;
  const { poll } = createVersionPoller(path, { access, entryPoints: clusters[0]?.entryPoints ?? [] });
  const unmounted = new AbortController();
  void gone.then(() => unmounted.abort());
  let currentImage = first.index.image;
  let lastFailedImage: ImageId | null = null;
  let pollInFlight: Promise<void> | null = null;

  async function checkForUpdate(): Promise<void> {
    const response = await poll();
    const image = response.kind === "version" ? response.version.image : currentImage;
    if (unmounted.signal.aborted || image === currentImage) return;
    const opened = await newest();
    if (opened.ok && !unmounted.signal.aborted) {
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
    while (!unmounted.signal.aborted) {
      const startedAt = performance.now();
      await catchUp();
      const delayMs = Math.max(POLL_INTERVAL_MS, (performance.now() - startedAt) * POLL_BACKOFF_FACTOR);
      await setTimeout(delayMs, undefined, { signal: unmounted.signal }).catch(() => {}); // The sleep is aborted on unmount.
    }
  }

  void pollUntilUnmounted();
  return { catchUp };
}
