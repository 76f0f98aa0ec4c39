/** Reports the versions, outages and recoveries of one watched path. */
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { ServedVersion } from "../../../kernel/client/watch/served-version.ts";
import type {
  Subscription,
  SubscriptionOptions,
  SubscriptionStatus,
} from "../../../kernel/client/watch/state.ts";
import { takeChange, type VersionChange } from "../../../kernel/client/watch/watcher.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { shortId } from "../report/text-formatting.ts";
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
const CAUGHT_UP = "a server has the version in use, or a newer one";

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
  let reported: SubscriptionStatus = "live";
  return ({ status, latest, watched: { path, source } }) => {
    const before = reported;
    reported = status;
    if (status === before) return;
    if (status === "behind") {
      const message = `${path}: ${describeLag(latest, source?.report.version ?? null)}`;
      printWarning(reporter, { reason: "watch_servers_behind", message });
    } else if (status !== "live") {
      const denial = status === "silent" ? settings.access.diagnostics.describeLatestAuthFailure() : null;
      const message = `${path}: ${denial ?? OUTAGES[status][0]}; retrying`;
      printWarning(reporter, { reason: "watch_interrupted", message });
    } else if (before !== "live") {
      const message = `${path}: ${before === "behind" ? CAUGHT_UP : OUTAGES[before][1]}`;
      reporter.note(message, jsonObject("warning", { reason: "watch_resumed", message }));
    }
  };
}

function describeLag(latest: ServedVersion | null, served: ServedVersion | null): string {
  const cause =
    served === null
      ? "have no version, so the path was deleted or a backup was restored"
      : `have only the older ${describeVersion(served)}, as after a restore from a backup`;
  const inUse = latest === null ? "its version" : describeVersion(latest);
  return `the reachable servers ${cause}; this watch never goes back, and stays at ${inUse}; deploy again, or restart the application or mount`;
}

function describeVersion({ image, signed }: ServedVersion): string {
  return `version ${shortId(image)}${signed === 0 ? "" : ` (signed ${new Date(signed).toISOString()})`}`;
}
