/** Selects fallback servers from a server's peer list, for use when that server stops responding. */
import { type JsonPage, parsePeersPage } from "../../boundary/status/status-page-parser.ts";
import type { Address, MachineId } from "../../core/model/ids.ts";
import { isIpAndPort } from "../local-addresses.ts";
import type { IndexOrigin } from "../read/reader.ts";
import { currentTime, hasEnded, startTask, type UpdateRoutine, waitUntil } from "../update/routine.ts";

const FALLBACK_SERVERS_MAX = 4;
const PEERS_TIMEOUT_MS = 1_000;

/** Finds fallbacks for the server that sent an index, among the servers that are configured for its directory. */
export function* findFallbackServers({ address, hosts }: IndexOrigin): UpdateRoutine<readonly Address[]> {
  if (address === null) return [];
  const peers = yield* startTask("page", { address, target: "/peers/" });
  yield* waitUntil(() => hasEnded(peers), (yield* currentTime()) + PEERS_TIMEOUT_MS);
  return selectPeerAddresses(peers.result ?? null, (machine) => hosts.has(machine as MachineId));
}

/** Returns a few peer addresses that match the filter, given a server's `/peers/` response. */
export function selectPeerAddresses(
  peers: JsonPage | null,
  matches: (machine: string, address: Address) => boolean,
): readonly Address[] {
  return parsePeersPage(peers)
    .filter(([machine, { addr }]) => isIpAndPort(addr) && matches(machine, addr as Address))
    .map(([, { addr }]) => addr as Address)
    .slice(0, FALLBACK_SERVERS_MAX);
}
