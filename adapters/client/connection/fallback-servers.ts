/**
 * Finds fallback servers for a directory, for use when the server that sent its index stops responding. The addresses
 * come from that server's peer list.
 */
import { isIP } from "node:net";
import { setTimeout } from "node:timers/promises";
import type { IndexOrigin } from "../../../kernel/client/read/reader.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { type JsonPage, stringFieldOf } from "../../../kernel/boundary/status/status-page-parser.ts";
import { splitAddress } from "../../net/address.ts";
import { createStatusClient } from "./status-client.ts";
import { ClusterAccess } from "./cluster-access.ts";

const FALLBACK_SERVERS_MAX = 4;
const PEERS_TIMEOUT_MS = 1_000;

export async function findFallbackServers(
  { address, hosts }: IndexOrigin,
  access: ClusterAccess,
): Promise<readonly Address[]> {
  if (address === null) return [];
  const { get } = createStatusClient(access);
  const peers = await Promise.race([
    get(address, "/peers/"),
    setTimeout(PEERS_TIMEOUT_MS, null, { ref: false }),
  ]);
  return selectPeerAddresses(peers, (machine) => hosts.has(machine as never));
}

/** Returns a few peer addresses that match the filter, given a server's `/peers/` response. */
export function selectPeerAddresses(
  peers: JsonPage | null,
  matches: (machine: string, address: Address) => boolean,
): readonly Address[] {
  return Object.entries(peers ?? {})
    .flatMap(([machine, peer]) => {
      const address = stringFieldOf(peer, "addr");
      return isAddress(address) && matches(machine, address) ? [address] : [];
    })
    .slice(0, FALLBACK_SERVERS_MAX);
}

function isAddress(text: string | null): text is Address {
  if (text === null) return false;
  const { host, port } = splitAddress(text as Address);
  return isIP(host) !== 0 && Number.isInteger(port) && port > 0 && port < 2 ** 16;
}
