/**
 * Implements `ciruela mount --follow`: watches the path and switches the mount to each newer version until it is
 * unmounted.
 */
import { setTimeout } from "node:timers/promises";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { Address, ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { Result } from "../../../kernel/core/base/result.ts";
import { isLaterVersion } from "../../../kernel/client/watch/served-version.ts";
import { pollDelayMs } from "../../../kernel/client/watch/version-poller.ts";
import { takeChange } from "../../../kernel/client/watch/watcher.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { ClusterWatcher, type WatcherSettings } from "../../client/read/cluster-watcher.ts";
import { createOutageReporter } from "../../client/read/watch-path.ts";

export type FollowOptions = {
  readonly from: WatcherSettings;
  readonly path: VPath;
  readonly newest: (preferred: Address) => Promise<Result<VersionReader, ReadErrorCode>>;
  readonly reporter: Reporter;
  /** Switches the mount to the given version. */
  readonly switchTo: (version: VersionReader) => Promise<void>;
  readonly unmounted: AbortSignal;
};

/**
 * Starts watching, and returns a function that queries the servers immediately. That function resolves once the mount has switched
 * to a newer version, or once the query has found none.
 */
export function followVersions(
  first: VersionReader,
  { from, path, newest, reporter, switchTo, unmounted }: FollowOptions,
): () => Promise<void> {
  const watcher = new ClusterWatcher(from);
  const watch = watcher.watch(path, {}, unmounted, createOutageReporter(watcher, reporter));
  let currentImage = first.index.image;
  let lastFailedImage: ImageId | null = null;
  let isGone = false;

  /** Returns the version to switch to, and its server. The mount does not go back for a server that is behind. */
  function findTarget(): { readonly image: ImageId; readonly address: Address } | null {
    takeChange(watch.subscription);
    const {
      latest,
      watched: { source },
    } = watch.subscription;
    if (source === null || unmounted.aborted) return null;
    const { version } = source.report;
    if (version === null && !isGone)
      reporter.note(
        `warning: the server no longer has ${printable(path)}, which may have been deleted or have expired: the mount shows its last version until the next deployment`,
      );
    isGone = version === null;
    if (version === null || version.image === currentImage || isLaterVersion(latest, version)) return null;
    return { image: version.image, address: source.address };
  }

  const update = singleFlight(async () => {
    const target = findTarget();
    if (target === null) return;
    const opened = await newest(target.address);
    if (opened.ok && unmounted.aborted) opened.value.close();
    else if (opened.ok) {
      currentImage = opened.value.index.image;
      await switchTo(opened.value);
    } else if (lastFailedImage !== target.image) {
      lastFailedImage = target.image;
      reporter.note(`warning: cannot switch to the newer version ${target.image} yet: ${opened.code}`);
    }
  });

  async function followUntilUnmounted(): Promise<void> {
    while (!unmounted.aborted) {
      const [target, startedAt] = [findTarget(), performance.now()];
      await (target === null ? watch.changed() : update());
      if (target === null || findTarget()?.image !== target.image) continue;
      const backoffMs = pollDelayMs(performance.now() - startedAt);
      await setTimeout(backoffMs, undefined, { signal: unmounted }).catch(() => {}); // The sleep is aborted on unmount.
    }
  }

  void followUntilUnmounted();
  return singleFlight(() => watcher.query(path, unmounted).then(update));
}

/** Returns a function that starts the work unless it is already running, so that concurrent callers share one run. */
function singleFlight(work: () => Promise<void>): () => Promise<void> {
  let running: Promise<void> | null = null;
  return () => (running ??= work().finally(() => (running = null)));
}
