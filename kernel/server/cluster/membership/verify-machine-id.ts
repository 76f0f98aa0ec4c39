/**
 * Verifies the machine ID of the server at a listed address.
 *
 * The sender of a datagram can be forged, so an unexpected machine ID in one only prompts us to check over TCP. A
 * reinstalled server then confirms its new ID. A datagram with our own ID comes either from ourselves, if our address
 * is listed, or from a clone of this machine.
 *
 * The check fetches `/status/`, which 0.6.12 also serves.
 */
import {
  type PeerListEntry,
  recordOwnPacket,
  handleIdentityResponse,
  tryReserveIdentityRequest,
} from "../../../gossip/peer-table.ts";
import type { Address } from "../../../core/model/ids.ts";
import { machineIdFieldOf, parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { requestPage } from "../../state/network-effects.ts";

/**
 * Requests a server's identity over TCP after a packet from its address carried an unexpected or relocated machine ID.
 */
export function requestIdentity(node: NodeState, entry: PeerListEntry): void {
  if (tryReserveIdentityRequest(node.gossip.view, entry, node.now.mono))
    requestPage(node, { kind: "identity", address: entry.address }, "/status/");
}

export function handleIdentityPage(node: NodeState, address: Address, body: Uint8Array | null): void {
  const page = parseJsonPage(body);
  const machine = page === null ? null : machineIdFieldOf(page);
  const before = handleIdentityResponse(node.gossip.view, address, machine);
  if (before !== null && machine !== null) logEvent(node, "peer_id_changed", { address, before, machine });
}

/**
 * Handles a datagram with our own machine ID. At most once a minute, checks whether it came from ourselves or from a
 * clone.
 *
 * @param mayBeReflected  True for our own encrypted challenge, which anyone can send back from a peer's address. The
 *   address counts as ours only once TCP has confirmed it, or an attacker could hide an unreachable peer from clients.
 */
export function handleOwnIdDatagram(node: NodeState, from: Address, mayBeReflected = false): void {
  const { view } = node.gossip;
  const entry = view.listed.get(from);
  const isConfirmed = node.membership.ownAddresses.has(from);
  if (entry !== undefined && !view.selfAt.has(from) && !isConfirmed) requestIdentity(node, entry);
  if (mayBeReflected && !isConfirmed) return;
  if (recordOwnPacket(node.gossip.view, from, node.now.mono))
    logEvent(node, "own_machine_id_heard", { from });
}
