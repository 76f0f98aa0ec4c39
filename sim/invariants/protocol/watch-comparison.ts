/**
 * A watcher that has run through the faults is no worse off than a client that has just connected to the same hosts, with the same keys
 * and from the same machine.
 *
 * - It has delivered the version that the new client gets. If it has a newer one, it warns that the servers are behind, and only then.
 * - It is refused exactly if the new client is.
 *
 * A watcher may do better than the new client, because it remembers other servers. A new client of the server to which it has failed
 * over must then confirm its state. If the path has no version, either may be right about the cause, so the warning is optional.
 */
import type { SubscriptionStatus } from "../../../kernel/client/watch/state.ts";
import { isOlder, type Version } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import type { Pending } from "../invariant.ts";

/** The status and version of a path that a client has reported to its user. */
export type WatchView = { readonly status: SubscriptionStatus; readonly version: Version | null };

export type WatchComparison = {
  readonly host: string;
  readonly path: string;
  readonly running: WatchView;
  readonly fresh: WatchView;
  /** A new client of the server that the watcher uses, if it uses one. */
  readonly freshAtSource: WatchView | null;
};

export function findDifference(model: Model, comparison: WatchComparison): Pending | null {
  const { host, path, running, fresh, freshAtSource } = comparison;
  const isConfirmed = freshAtSource !== null && agrees(running, freshAtSource);
  const isAhead = !isServed(fresh) || isOlder(fresh.version, running.version);
  if (agrees(running, fresh) || (isAhead && isConfirmed)) return null;
  // No host of the new client serves the path, so it cannot know what the watcher's other servers respond.
  if (!isServed(running) && !isServed(fresh) && fresh.status !== "refused") return null;
  const describe = ({ status, version }: WatchView) => `${status} with ${model.describe(path, version)}`;
  return [
    "watch_differs",
    `${host} is ${describe(running)} at ${path}, but a new client is ${describe(fresh)}`,
  ];
}

function isServed({ status }: WatchView): boolean {
  return status === "live" || status === "isolated" || status === "behind";
}

function agrees(running: WatchView, fresh: WatchView): boolean {
  if (!isServed(running) || !isServed(fresh)) return running.status === fresh.status;
  if (fresh.version === null) return running.version !== null || running.status !== "behind";
  if (fresh.version.image === running.version?.image) return running.status !== "behind";
  return running.status === "behind" && isOlder(fresh.version, running.version);
}
