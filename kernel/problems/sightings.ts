/**
 * Problems without an event that ends them: a peer has an image that does not come here, and does not report when it has it no
 * more. Such a problem lasts as long as it is seen.
 *
 *   seen -> told -> seen again, which renews it -> not seen for `lastingMs`, or ended by the code that has fixed it
 */
import type { About } from "../about.ts";
import type { Limits } from "../config.ts";
import type { MonoMs } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "./state.ts";

/** Of one kind: a disk that is away would fill the list with thousands, and so would a peer that makes up names. */
const SIGHTINGS_MAX = 100;

/**
 * Of several things that are one problem the first is told, until it is not seen any more: otherwise each would be news.
 *
 * @returns since when it is seen; null when there is no place for it
 */
export function tellSeen(node: NodeState, about: About, what: string): MonoMs | null {
  if (!node.problems.sightings.hasPlace(about, SIGHTINGS_MAX)) return null;
  const before = node.problems.sightings.get(about);
  const until = (node.now.mono + lastingMs(node.config.limits)) as MonoMs;
  if (before !== undefined && before.toldUntil > node.now.mono && node.problems.list.get(about) !== what) {
    node.problems.sightings.set(about, { ...before, until });
    return before.since;
  }
  problem(node, about, what);
  if (!node.problems.list.has(about)) return null;
  const since = before?.since ?? node.now.mono;
  node.problems.sightings.set(about, { since, until, toldUntil: until });
  return since;
}

/**
 * A listing that was read rests first. Then its base directory is named again: by gossip, or, where there are too many for
 * that, when a peer is asked for all of them, of which one answer may be lost.
 */
function lastingMs({ containedMs, listingIntervalMs }: Limits): number {
  return containedMs + 2 * listingIntervalMs;
}

/** It was mended, or is to be judged anew. Under the same name there may be a problem of another kind, which stays. */
export function endSeen(node: NodeState, about: About): void {
  if (node.problems.sightings.has(about)) problem(node, about, null);
}

/** Once a round. */
export function endUnseen(node: NodeState): void {
  for (const [about, { until }] of node.problems.sightings)
    if (until <= node.now.mono) problem(node, about, null);
}
