/**
 * Derives the status of each subscription, which is that of its path unless the servers are behind it.
 *
 * A subscription never goes back, so after a restore from a backup it keeps a version that no server has. That is a property of the
 * subscription: a new one on the same path starts from the restored version.
 *
 * A report does not say why a path has no version. If the version disappears on a working link, it was deleted or has expired, which is
 * normal. If it is missing after a reconnection, the server may have lost it.
 */
import type { PathReport } from "../../core/wire/messages/watch-types.ts";
import { isLaterVersion, type ServedVersion } from "./served-version.ts";
import {
  type Feed,
  isDue,
  type ServedReport,
  type Subscription,
  type SubscriptionStatus,
  type WatchedPath,
  type WatcherState,
} from "./state.ts";

/** A server that has just started needs a few gossip rounds and a download to catch up, so a shorter lag is not reported. */
const BEHIND_GRACE_MS = 5_000;

/** Returns true if a server is behind any subscription of the path. */
export function isBehindPath({ subscriptions }: WatchedPath, { version }: ServedReport): boolean {
  for (const subscription of subscriptions) if (isBehind(subscription, version)) return true;
  return false;
}

function isBehind({ latest, removed }: Subscription, served: ServedVersion | null): boolean {
  if (served === null) return isLaterVersion(latest, removed);
  return served.image !== latest?.image && isLaterVersion(latest, served);
}

/** Records a deletion or an expiry, if the feed's next report shows one. */
export function recordRemoval({ watched, report }: Feed, next: PathReport): void {
  if (report?.kind !== "served" || report.version === null) return;
  if (next.kind !== "served" || next.version !== null) return;
  const isNewest = !isLaterVersion(watched.source?.report.version ?? null, report.version);
  for (const subscription of watched.subscriptions) {
    // A server that was catching up skips the deleted version. Removing a restored one does not undo the restore.
    const skipped = isNewest && subscription.status !== "behind" ? subscription.latest : null;
    for (const version of [report.version, skipped])
      if (isLaterVersion(version, subscription.removed)) subscription.removed = version;
  }
}

/** @param isSettled false while a server that may have a newer version has yet to respond */
export function updateStatuses(
  state: WatcherState,
  watched: WatchedPath,
  isSettled: boolean,
  now: number,
): void {
  for (const subscription of watched.subscriptions) {
    const status = nextStatus(state, subscription, isSettled, now) ?? subscription.status;
    if (status !== subscription.status) state.changed.add(subscription);
    subscription.status = status;
  }
}

/** Returns null to hold the previous status. */
function nextStatus(
  state: WatcherState,
  subscription: Subscription,
  isSettled: boolean,
  now: number,
): SubscriptionStatus | null {
  const { source, status } = subscription.watched;
  if (source === null && (status === "live" || status === "isolated")) return null; // A redial is in progress.
  if (source === null || !isBehind(subscription, source.report.version)) {
    subscription.behindSince = null;
    return status;
  }
  subscription.behindSince ??= now;
  return isDue(state, subscription.behindSince + BEHIND_GRACE_MS, now) && isSettled ? "behind" : null;
}
