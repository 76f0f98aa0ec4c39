/** Extends a run with damaged images until a scrub pass must have detected them all, then checks that it has. */
import type { Limits } from "../../../kernel/boundary/config.ts";
import { type CheckedServer, Violation } from "../../invariants/black-box/oracle.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";

/** Longest wait for a scrub pass. Slower schedules, such as the weekly default, are not checked. */
const WAIT_MAX_MICROS = 200 * SECOND;
/**
 * Safety factor for the scrub duration, as three factors of two: a pass may already be under way, an image may be read
 * twice per pass, and every other read may recheck known damage.
 */
const PASS_FACTOR = 8;

export function checkFinalScrub(
  { hasDataLoss, oracle, world }: SimulatedCluster,
  servers: readonly CheckedServer[],
  limits: Limits,
): void {
  const pause = (limits.scrubAfterMs + limits.scrubEveryMs) * MILLISECOND;
  const isRegular = pause <= WAIT_MAX_MICROS;
  if (!hasDataLoss || oracle.findUndetectedDamage(servers, isRegular) === null) return;
  const rounds = PASS_FACTOR * (1 + oracle.scrubRequestsOf(servers, limits.scrubBlocks));
  const wait = (isRegular ? pause : 0) + rounds * limits.gossipIntervalMs * MILLISECOND;
  if (wait > WAIT_MAX_MICROS) return;
  world.runUntil(world.timeline.now() + wait);
  const undetected = oracle.findUndetectedDamage(servers, isRegular);
  if (undetected !== null) throw new Violation("damage_unfound", undetected);
}
