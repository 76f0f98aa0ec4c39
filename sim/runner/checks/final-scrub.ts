/** Extends a run with damaged images until a scrub pass must have detected them all, then checks that it has. */
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import type { CheckedServer } from "../../invariants/black-box/storage/published-trees.ts";
import { Violation } from "../../invariants/violation.ts";

/** Longest wait for a scrub pass. Slower schedules, such as the weekly default, are not checked. */
const WAIT_MAX_MICROS = 200 * SECOND;
/**
 * Safety factor for the scrub duration, as three factors of two: a pass may already be under way, an image may be read
 * twice per pass, and every other read may recheck known damage.
 */
const PASS_FACTOR = 8;

export function checkFinalScrub(
  { hasDataLoss, limits, oracle, world }: SimulatedCluster,
  servers: readonly CheckedServer[],
): void {
  const pause = (limits.scrubAfterMs + limits.scrubEveryMs) * MILLISECOND;
  const isRegular = pause <= WAIT_MAX_MICROS;
  if (!hasDataLoss || servers.every((server) => oracle.damage.findUndetected(server, isRegular) === null))
    return;
  const requests = servers.map((server) => oracle.damage.scrubRequestsOf(server, limits.scrubBlocks));
  const rounds = PASS_FACTOR * (1 + Math.max(...requests));
  const wait = (isRegular ? pause : 0) + rounds * limits.gossipIntervalMs * MILLISECOND;
  if (wait > WAIT_MAX_MICROS) return;
  world.runUntil(world.timeline.now() + wait);
  for (const server of servers) {
    const path = oracle.damage.findUndetected(server, isRegular);
    if (path !== null)
      throw new Violation(
        "damage_unfound",
        `${server.host} finished a scrub without detecting the damage in ${path}`,
      );
  }
}
