/** Extends a run with damaged images until a scrub pass must have detected them all, then checks that it has. */
import type { Limits } from "../../kernel/config.ts";
import type { Cluster } from "./cluster.ts";
import { type Site, Violation } from "../oracle/oracle.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

/** Longest wait for a scrub pass. Slower schedules, such as the weekly default, are not checked. */
const WAIT_MAX = 200 * SECOND;
/**
 * Safety factor for the scrub duration, as three factors of two: a pass may already be under way, an image may be read
 * twice per pass, and every other read may recheck known damage.
 */
const TURNS = 8;

export function readAll({ hasDataLoss: spoilt, oracle, world }: Cluster, sites: readonly Site[], limits: Limits): void {
  const pause = (limits.scrubAfterMs + limits.scrubEveryMs) * MILLISECOND;
  const isRegular = pause <= WAIT_MAX;
  if (!spoilt || oracle.findUndetectedDamage(sites, isRegular) === null) return;
  const rounds = TURNS * (1 + oracle.scrubRequestsOf(sites, limits.scrubBlocks));
  const wait = (isRegular ? pause : 0) + rounds * limits.gossipIntervalMs * MILLISECOND;
  if (wait > WAIT_MAX) return;
  world.runUntil(world.timeline.now() + wait);
  const unfound = oracle.findUndetectedDamage(sites, isRegular);
  if (unfound !== null) throw new Violation("damage_unfound", unfound);
}
