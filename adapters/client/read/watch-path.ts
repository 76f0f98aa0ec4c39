/** Reports the versions, outages and recoveries of one watched path. */
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { Subscription, SubscriptionOptions, WatchStatus } from "../../../kernel/client/watch/state.ts";
import { takeChange, type VersionChange } from "../../../kernel/client/watch/watcher.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import type { ClusterWatcher } from "./cluster-watcher.ts";
import { formatReadError } from "./read-errors.ts";

/** The messages for the start and the end of each kind of outage. */
const OUTAGES = {
  silent: ["no server is responding", "a server is responding again"],
  refused: ["your keys no longer have read access", "a server is responding again"],
  not_configured: [
    "no responding server is configured for this path",
    "a server is configured for this path again",
  ],
  isolated: [
    "no responding server is in contact with a majority of the cluster, so new versions may be delayed",
    "a server is in contact with a majority of the cluster again",
  ],
} as const;

/**
 * Yields each version that is newer than the last one, until `stop` is aborted. An error is the last item. Of the versions that arrive
 * while the caller handles one, only the latest is next.
 */
export async function* watchPath(
  watcher: ClusterWatcher,
  options: SubscriptionOptions & { readonly path: VPath },
  reporter: Reporter,
  stop: AbortSignal,
): AsyncGenerator<Result<VersionChange, ReadErrorCode>> {
  const [{ path }, { access, entryPoints }] = [options, watcher.settings];
  const reportOutages = createOutageReporter(watcher, reporter);
  const watch = watcher.watch(path, options, stop, (each) => each.start === "ok" && reportOutages(each));
  const { subscription } = watch;
  try {
    while (subscription.start === "pending" && !stop.aborted) await watch.changed();
    const { start, watched } = subscription;
    if (start === "pending") return;
    if (start !== "ok") {
      const message = formatReadError(path, errorResult(start, entryPoints.join(" ")), access.diagnostics);
      const notConfigured = `${path}: the server is not configured for this path`;
      yield errorResult(start, start === "nothing_there" ? notConfigured : message);
      return;
    }
    if (watched.source?.report.version === null) noteNoVersionYet(path, reporter);
    while (!stop.aborted) {
      const change = takeChange(subscription);
      if (change === null) await watch.changed();
      else yield okResult(change);
    }
  } catch (error) {
    if (!stop.aborted) throw error;
  } finally {
    watch.end();
  }
}

export function noteNoVersionYet(where: string, reporter: Reporter): void {
  reporter.note(`${where}: there is no version yet; waiting for the first one`);
}

/** Returns a function that reports each change of a subscription's status. */
export function createOutageReporter(
  { settings }: ClusterWatcher,
  reporter: Reporter,
): (subscription: Subscription) => void {
  let reported: WatchStatus = "live";
  return ({ watched: { path, status } }) => {
    const before = reported;
    reported = status;
    if (status !== "live" && status !== before) {
      const denial = status === "silent" ? settings.access.diagnostics.describeLatestAuthFailure() : null;
      const message = `${path}: ${denial ?? OUTAGES[status][0]}; retrying`;
      printWarning(reporter, { reason: "watch_interrupted", message });
    } else if (status === "live" && before !== "live") {
      const message = `${path}: ${OUTAGES[before][1]}`;
      reporter.note(message, jsonObject("warning", { reason: "watch_resumed", message }));
    }
  };
}
