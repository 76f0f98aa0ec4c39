/** Calls one cluster module at exact times, without the gossip rounds that would also run all the others. */
import { problemMessages } from "../../../../support/problems.ts";
import type { ListedPeer } from "../../../../../kernel/boundary/event.ts";
import type { Now } from "../../../../../kernel/core/model/ids.ts";
import { type Peer, type PeerListEntry, recordPeerSeen } from "../../../../../kernel/gossip/peer-table.ts";
import type { NodeState } from "../../../../../kernel/server/state/node-state.ts";
import { type RigOptions, START_WALL_MS, addressOf, createRig, machineOf } from "../../node-rig.ts";

export const numbersTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);
export const jsonOf = (page: object): Uint8Array => new TextEncoder().encode(JSON.stringify(page));
export const numberAt = (address: string): number => Number(/(\d+):/.exec(address)?.[1]);
export const listedPeers = (numbers: readonly number[], delisted: readonly number[] = []): ListedPeer[] =>
  numbers.map((peer) => ({
    address: addressOf(peer),
    name: `n${peer}`,
    ...(delisted.includes(peer) && { left: true }),
  }));

/** Times are relative to this, because at time zero a sum of two times equals their difference. */
const ORIGIN_MS = 10_000_000;

export function createModuleRig(options: RigOptions = {}) {
  const rig = createRig(options);
  rig.start();
  const { node } = rig;
  const { view } = node.gossip;
  const entry = (peer: number): PeerListEntry => view.listed.get(addressOf(peer))!;
  /** Sets the clocks, and returns the node. */
  const at = (ms: number): NodeState => {
    node.now = node.runtime.clock = { mono: ORIGIN_MS + ms, wall: START_WALL_MS + ms } as Now;
    return node;
  };
  /** Removes all effects, and returns the peers to which those of one kind are addressed. */
  const take = (kind: "http_get" | "send_datagram"): number[] =>
    node.effects
      .splice(0)
      .flatMap((each) => (each.kind === kind ? numberAt("to" in each ? each.to : each.address) : []));
  at(0);
  return {
    node,
    view,
    entry,
    at,
    take,
    see: (peer: number, machine = peer): Peer =>
      recordPeerSeen(view, machineOf(machine), entry(peer), node.now.mono),
    problems: (): Record<string, string> => Object.fromEntries(problemMessages(node)),
    /** Runs `action` at each time, and returns the peers that it contacted each time. */
    contactsAt: (
      kind: "http_get" | "send_datagram",
      times: readonly number[],
      action: (node: NodeState) => unknown,
    ): number[][] =>
      times.map((ms) => {
        action(at(ms));
        return take(kind);
      }),
  };
}
