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
import { peersOf } from "../gossip/view.ts";
import type { Address, MonoMs, UnixMs } from "../ids.ts";
import { operation } from "../operations.ts";
import { sample } from "../prng.ts";
import { rfc3339 } from "../rfc3339.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";

/** Number of peer clocks to sample. A majority of five is as informative as a majority of a thousand. */
const PEERS_MAX = 5;
const PEERS_MIN = 2;
const LASTING_MS = 600_000;
const ASK_MS = 2_000;
/**
 * The skew that is reported. Signatures may be five minutes ahead, so the operator is warned before any is rejected.
 */
const APART_MS = 60_000;
/** The page that clock probes fetch. It is the smallest one that 0.6.12 also serves. */
const PAGE = "/configs/";

/** Records the time in a peer's HTTP response, whichever page was requested. */
export function clockRead(node: NodeState, address: Address, date: UnixMs | undefined): void {
  const machine = node.gossip.view.listed.get(address)?.currentPeer?.machine;
  const { samples: read } = node.membership.clocks;
  if (date === undefined || machine === undefined) return;
  if (read.has(machine) || read.size < PEERS_MAX)
    read.set(machine, { offset: date - node.now.mono, at: node.now.mono });
  compare(node);
}

/** Expires old clock samples, and probes another peer if more are needed. Called once per gossip round. */
export function lookAtClocks(node: NodeState): void {
  const { clocks } = node.membership;
  const { view } = node.gossip;
  for (const [machine, { at }] of clocks.samples)
    if (node.now.mono - at > LASTING_MS || !view.peers.has(machine)) clocks.samples.delete(machine);
  compare(node);
  if (node.now.mono < clocks.probeAt || clocks.samples.size >= PEERS_MAX) return;
  clocks.probeAt = (node.now.mono + ASK_MS) as MonoMs;
  const unread = peersOf(view).filter(({ machine }) => !clocks.samples.has(machine));
  for (const { address } of sample(node.runtime.prng, unread, 1))
    node.effects.push({
      kind: "http_get",
      op: operation(node.runtime.operations, { kind: "clock", address }),
      address,
      path: PAGE,
    });
}

function compare(node: NodeState): void {
  const { clocks } = node.membership;
  const ahead = [...clocks.samples.values()].map(({ offset: zero }) => zero + node.now.mono - node.now.wall);
  const [before, after] = [ahead.filter((ms) => ms > APART_MS), ahead.filter((ms) => ms < -APART_MS)];
  const apart = (before.length > after.length ? before : after).toSorted((a, b) => a - b);
  const middle = apart[apart.length >> 1];
  if (ahead.length < PEERS_MIN || middle === undefined || 2 * apart.length <= ahead.length) {
    clocks.reportedSkewMs = null;
    return problem(node, "clocks of peers", null);
  }
  if (clocks.reportedSkewMs !== null && Math.abs(clocks.reportedSkewMs - middle) < APART_MS) return; // the same skew is already reported
  clocks.reportedSkewMs = middle;
  const [own, theirs] = [node.now.wall, node.now.wall + middle].map((ms) => `${rfc3339(ms).slice(0, 19)}Z`);
  const what = `this server's clock shows ${own}, but ${apart.length} of ${ahead.length} peers show about ${theirs}`;
  problem(
    node,
    "clocks of peers",
    `${what}: correct this server's clock, and keep it synchronised with chrony or systemd-timesyncd`,
  );
}
