/**
 * Problems that expire unless they are observed again. No event marks their end: for example, a peer has an image that
 * we cannot store, and does not notify us when it removes that image.
 *
 *   observed -> reported -> observed again, which renews it -> not observed for `lastingMs`, or cleared explicitly
 */
import type { About } from "../about.ts";
import type { Limits } from "../config.ts";
import type { MonoMs } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "./state.ts";

/**
 * Maximum number of expiring problems of one kind. A missing disk, or a peer that invents names, could otherwise create
 * thousands.
 */
const SIGHTINGS_MAX = 100;

/**
 * Reports or renews an expiring problem. If several causes share a subject, the first message is kept until it is no
 * longer observed, so that the log does not flap between them.
 *
 * @returns When the problem was first observed, or null if there are too many problems to record it.
 */
export function tellSeen(node: NodeState, about: About, what: string): MonoMs | null {
  if (!node.problems.expiring.hasCapacityFor(about, SIGHTINGS_MAX)) return null;
  const before = node.problems.expiring.get(about);
  const until = (node.now.mono + lastingMs(node.config.limits)) as MonoMs;
  if (before !== undefined && before.messageUntil > node.now.mono && node.problems.list.get(about) !== what) {
    node.problems.expiring.set(about, { ...before, until });
    return before.since;
  }
  problem(node, about, what);
  if (!node.problems.list.has(about)) return null;
  const since = before?.since ?? node.now.mono;
  node.problems.expiring.set(about, { since, until, messageUntil: until });
  return since;
}

/**
 * Returns how long an unobserved problem lasts. A reconciled listing is not fetched again for `containedMs`. Its base
 * directory is then announced again, by gossip or, if there are too many for gossip, by the periodic poll. We allow for
 * one lost poll response.
 */
function lastingMs({ containedMs, listingIntervalMs }: Limits): number {
  return containedMs + 2 * listingIntervalMs;
}

/**
 * Clears an expiring problem that was fixed or must be re-evaluated. A non-expiring problem with the same subject is
 * kept.
 */
export function endSeen(node: NodeState, about: About): void {
  if (node.problems.expiring.has(about)) problem(node, about, null);
}

/** Clears the problems that have not been observed recently. Called once per gossip round. */
export function endUnseen(node: NodeState): void {
  for (const [about, { until }] of node.problems.expiring)
    if (until <= node.now.mono) problem(node, about, null);
}
