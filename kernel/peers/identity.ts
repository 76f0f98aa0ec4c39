/**
 * Verifies the machine ID of the server at a listed address.
 *
 * The sender of a datagram can be forged, so an unexpected machine ID in one only prompts us to check over TCP. A
 * reinstalled server then confirms its new ID. A datagram with our own ID comes either from ourselves, if our address
 * is listed, or from a clone of this machine.
 *
 * The check fetches `/status/`, which 0.6.12 also serves.
 */
import { type ListedAddress, heardSelf, identityAnswered, mayAskIdentity } from "../gossip/view.ts";
import type { Address } from "../ids.ts";
import { operation } from "../operations.ts";
import { machineIn, pageOf } from "../page.ts";
import { type NodeState, trace } from "../node/state.ts";

/**
 * Requests a server's identity over TCP after a packet from its address carried an unexpected or relocated machine ID.
 */
export function askIdentity(node: NodeState, place: ListedAddress): void {
  if (!mayAskIdentity(node.gossip.view, place, node.now.mono)) return;
  const { address } = place;
  node.effects.push({
    kind: "http_get",
    op: operation(node.runtime.operations, { kind: "identity", address }),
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

/**
 * Handles a datagram with our own machine ID. At most once a minute, checks whether it came from ourselves or from a
 * clone.
 */
export function ownDatagramHeard(node: NodeState, from: Address): void {
  const { view } = node.gossip;
  const place = view.listed.get(from);
  if (place !== undefined && !view.selfAt.has(from) && !node.membership.ownAddresses.has(from))
    askIdentity(node, place);
  if (heardSelf(node.gossip.view, from, node.now.mono)) trace(node, "own_machine_id_heard", { from });
}
