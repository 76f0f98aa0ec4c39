/**
 * Parses the peer list of a local cantal monitoring agent:
 * `{"peers": [{"id", "hostname", "name", "primary_addr", ...}]}`. A peer is accepted if its id is a valid machine ID
 * and its address is an IP address with a port. We replace that port, which is cantal's, with this server's own.
 *
 * Ciruela 0.6.12 parses the response by the same rules, so both implementations discover the same peers.
 */
import { isIP } from "node:net";
import type { ListedPeer } from "../../../kernel/boundary/event.ts";
import { type Address, parseMachineId } from "../../../kernel/core/model/ids.ts";
import { splitAddress, normaliseAddress } from "../../net/address.ts";
import { PEER_ENTRIES_MAX } from "./peers-file.ts";
import { parseJsonPage, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";

/**
 * Parses the peer list from the cantal monitoring agent. Returns null if it is malformed, and the caller then keeps its
 * previous list.
 */
export function parseCantalPeers(body: Uint8Array, port: number): readonly ListedPeer[] | null {
  const peers = parseJsonPage(body)?.["peers"];
  if (!Array.isArray(peers)) return null;
  const found = new Map<Address, ListedPeer>();
  for (const each of peers.slice(0, PEER_ENTRIES_MAX) as readonly unknown[]) {
    const id = stringFieldOf(each, "id");
    const address = stringFieldOf(each, "primary_addr");
    if (id === null || parseMachineId(id) === null || address === null) continue;
    const { host } = splitAddress(address as Address);
    if (isIP(host) === 0 || !/:\d{1,5}$/.test(address)) continue;
    const peerAddress = normaliseAddress(host, port);
    found.set(peerAddress, { address: peerAddress, name: hostNameOf(each) ?? host });
  }
  return [...found.values()];
}

/** Returns the host name that we give to clients so that they can connect to this peer. */
function hostNameOf(peer: unknown): string | null {
  for (const field of ["name", "hostname"]) {
    const name = stringFieldOf(peer, field);
    if (name !== null && /^[A-Za-z0-9._-]{1,253}$/.test(name)) return name;
  }
  return null;
}
