/**
 * Detects whether this server's clock is skewed relative to its peers.
 *
 * Every HTTP response carries the sender's time. We also probe a few peers, so that there is always more than one
 * sample.
 *
 *   no sample -> probed -> sample valid for ten minutes -> no sample
 *
 * We report a problem only if a majority of the sampled peers differ from us in the same direction. A single peer
 * decides nothing, because its own clock may be the wrong one.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { peersOf, peerAt } from "../../../gossip/peer-table.ts";
import type { Address, MonoMs, UnixMs } from "../../../core/model/ids.ts";
import { sample } from "../../../core/base/prng.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { requestPage } from "../../state/network-effects.ts";

/**
 * Maximum number of peers whose clocks we compare with ours. A majority of five is enough, even in a cluster of a
 * thousand.
 */
export const PEERS_MAX = 5;
const PEERS_MIN = 2;
const SAMPLE_TTL_MS = 600_000;
const PROBE_INTERVAL_MS = 2_000;
/**
 * The skew that is reported. Signatures may be five minutes ahead, so the operator is warned before any is rejected.
 */
const SKEW_THRESHOLD_MS = 60_000;
/**
 * The status page that we fetch to read a peer's clock from the HTTP response. It is the smallest page that 0.6.12 also
 * serves.
 */
const PROBE_PAGE = "/configs/";

/** Records the time in a peer's HTTP response, whichever page was requested. */
export function recordPeerClock(node: NodeState, address: Address, date: UnixMs | undefined): void {
  const machine = peerAt(node.gossip.view, address)?.machine;
  const { samples } = node.membership.clocks;
  if (date === undefined || machine === undefined) return;
  if (samples.has(machine) || samples.size < PEERS_MAX)
    samples.set(machine, { offset: date - node.now.mono, at: node.now.mono });
  updateSkewProblem(node);
}

/** Expires old clock samples, and probes another peer if more are needed. Called once per gossip round. */
export function checkPeerClocks(node: NodeState): void {
  const { clocks } = node.membership;
  const { view } = node.gossip;
  for (const [machine, { at }] of clocks.samples)
    if (node.now.mono - at > SAMPLE_TTL_MS || !view.peers.has(machine)) clocks.samples.delete(machine);
  updateSkewProblem(node);
  if (node.now.mono < clocks.probeAt || clocks.samples.size >= PEERS_MAX) return;
  clocks.probeAt = (node.now.mono + PROBE_INTERVAL_MS) as MonoMs;
  const unsampled = peersOf(view).filter(({ machine }) => !clocks.samples.has(machine));
  for (const { address } of sample(node.runtime.prng, unsampled, 1))
    requestPage(node, { kind: "clock", address }, PROBE_PAGE);
}

function updateSkewProblem(node: NodeState): void {
  const { clocks } = node.membership;
  const offsets = [...clocks.samples.values()].map(({ offset }) => offset + node.now.mono - node.now.wall);
  const [peersAhead, peersBehind] = [
    offsets.filter((ms) => ms > SKEW_THRESHOLD_MS),
    offsets.filter((ms) => ms < -SKEW_THRESHOLD_MS),
  ];
  const skewed = (peersAhead.length > peersBehind.length ? peersAhead : peersBehind).toSorted(
    (a, b) => a - b,
  );
  const median = skewed[skewed.length >> 1];
  if (offsets.length < PEERS_MIN || median === undefined || 2 * skewed.length <= offsets.length) {
    clocks.reportedSkewMs = null;
    return setProblem(node, "clocks of peers", null);
  }
  if (clocks.reportedSkewMs !== null && Math.abs(clocks.reportedSkewMs - median) < SKEW_THRESHOLD_MS) return; // the same skew is already reported
  clocks.reportedSkewMs = median;
  const toSecond = (ms: number): string => `${rfc3339(ms).slice(0, 19)}Z`;
  const times = { time: toSecond(node.now.wall), peer_time: toSecond(node.now.wall + median) };
  const problem = problemOf("clock_skewed", { ...times, count: skewed.length, total: offsets.length });
  setProblem(node, "clocks of peers", problem);
}
