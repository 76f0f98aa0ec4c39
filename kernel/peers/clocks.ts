/**
 * Whether the clock of this server agrees with those of its peers. Every answer over HTTP says what the clock of the other
 * end shows; a few peers are asked besides, so that there is always more than one to compare with.
 *
 *   unknown -> asked -> known for ten minutes -> unknown
 *
 * One that is off finds most of its peers off, and by as much. A single peer decides nothing, since it may be the one.
 */
import { peersOf } from "../gossip/view.ts";
import type { Address, MonoMs, UnixMs } from "../ids.ts";
import { operation } from "../operations.ts";
import { sample } from "../prng.ts";
import { rfc3339 } from "../rfc3339.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";

/** Clocks that are compared: most of five are as good as most of a thousand. */
const PEERS_MAX = 5;
const PEERS_MIN = 2;
const LASTING_MS = 600_000;
const ASK_MS = 2_000;
/** Signatures may be five minutes ahead: an operator knows of it before they are refused. */
const APART_MS = 60_000;
/** The shortest page that servers of 0.6.12 have too. */
const PAGE = "/configs/";

/** The answer of a peer has come, whatever it was asked for. */
export function clockRead(node: NodeState, address: Address, date: UnixMs | undefined): void {
  const machine = node.gossip.view.listed.get(address)?.occupant?.machine;
  const { read } = node.peers.clocks;
  if (date === undefined || machine === undefined) return;
  if (read.has(machine) || read.size < PEERS_MAX)
    read.set(machine, { zero: date - node.now.mono, at: node.now.mono });
  compare(node);
}

/** Once a round. */
export function lookAtClocks(node: NodeState): void {
  const { clocks } = node.peers;
  const { view } = node.gossip;
  for (const [machine, { at }] of clocks.read)
    if (node.now.mono - at > LASTING_MS || !view.peers.has(machine)) clocks.read.delete(machine);
  compare(node);
  if (node.now.mono < clocks.askAt || clocks.read.size >= PEERS_MAX) return;
  clocks.askAt = (node.now.mono + ASK_MS) as MonoMs;
  const unread = peersOf(view).filter(({ machine }) => !clocks.read.has(machine));
  for (const { address } of sample(node.life.prng, unread, 1))
    node.out.push({
      kind: "http_get",
      op: operation(node.life.operations, { kind: "clock", address }),
      address,
      path: PAGE,
    });
}

function compare(node: NodeState): void {
  const { clocks } = node.peers;
  const ahead = [...clocks.read.values()].map(({ zero }) => zero + node.now.mono - node.now.wall);
  const [before, after] = [ahead.filter((ms) => ms > APART_MS), ahead.filter((ms) => ms < -APART_MS)];
  const apart = (before.length > after.length ? before : after).toSorted((a, b) => a - b);
  const middle = apart[apart.length >> 1];
  if (ahead.length < PEERS_MIN || middle === undefined || 2 * apart.length <= ahead.length) {
    clocks.told = null;
    return problem(node, "clocks of peers", null);
  }
  if (clocks.told !== null && Math.abs(clocks.told - middle) < APART_MS) return; // the same, with other times
  clocks.told = middle;
  const [own, theirs] = [node.now.wall, node.now.wall + middle].map((ms) => `${rfc3339(ms).slice(0, 19)}Z`);
  const what = `this server's clock shows ${own}, but ${apart.length} of ${ahead.length} peers show about ${theirs}`;
  problem(
    node,
    "clocks of peers",
    `${what}: correct this server's clock, and keep it synchronised with chrony or systemd-timesyncd`,
  );
}
