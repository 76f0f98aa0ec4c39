/**
 * Finds the machine id of the server at a known address. A datagram's sender can be made up, so another machine id in one is
 * only a reason to ask there over TCP; a server that was reinstalled confirms its new id. Our own id comes from ourselves,
 * where our address is listed, or from a copy of this machine.
 *
 * The question is the page `/status/`, because 0.6.12 has that as well.
 */
import { type ListedAddress, heardSelf, identityAnswered, mayAskIdentity } from "../gossip/view.ts";
import type { Address } from "../ids.ts";
import { operation } from "../operations.ts";
import { machineIn, pageOf } from "../page.ts";
import { type NodeState, trace } from "../node/state.ts";

/** A packet from there names another machine than the one that we know there, or one that we know elsewhere. */
export function askIdentity(node: NodeState, place: ListedAddress): void {
  if (!mayAskIdentity(node.gossip.view, place, node.now.mono)) return;
  const { address } = place;
  node.out.push({
    kind: "http_get",
    op: operation(node.life.operations, { kind: "identity", address }),
    address,
    path: "/status/",
  });
}

export function readIdentity(node: NodeState, address: Address, body: Uint8Array | null): void {
  const page = pageOf(body);
  const machine = page === null ? null : machineIn(page);
  const before = identityAnswered(node.gossip.view, address, machine);
  if (before !== null && machine !== null) trace(node, "peer_id_changed", { address, before, machine });
}

/** A datagram of this server has come back to it, or another server has its machine id. Once a minute that is found out. */
export function ownDatagramHeard(node: NodeState, from: Address): void {
  const { view } = node.gossip;
  const place = view.listed.get(from);
  if (place !== undefined && !view.selfAt.has(from) && !node.peers.ownAddresses.has(from))
    askIdentity(node, place);
  if (heardSelf(node.gossip.view, from, node.now.mono)) trace(node, "own_machine_id_heard", { from });
}
