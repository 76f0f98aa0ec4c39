/** Selects fallback servers from a server's peer list, for use when that server stops responding. */
import { parsePeersPage } from "../../boundary/status/status-page-parser.ts";
import type { Address, MachineId } from "../../core/model/ids.ts";
import { isIpAndPort } from "../local-addresses.ts";
import type { IndexProvenance } from "../read/reader.ts";
import { currentTime, hasEnded, startTask, type UpdateRoutine, waitUntil } from "../update/routine.ts";

const FALLBACK_SERVERS_MAX = 4;
const PEERS_TIMEOUT_MS = 1_000;

/** Finds fallbacks for the server that sent an index, among the servers that are configured for its directory. */
export function* findFallbackServers({ address, hosts }: IndexProvenance): UpdateRoutine<readonly Address[]> {
  if (address === null) return [];
  const peers = yield* startTask("page", { address, target: "/peers/" });
  yield* waitUntil(() => hasEnded(peers), (yield* currentTime()) + PEERS_TIMEOUT_MS);
  const configured = parsePeersPage(peers.result ?? null).filter(([machine]) =>
    hosts.has(machine as MachineId),
  );
  return selectFallbacks(configured.map(([, { addr }]) => addr));
}

/** Returns a few of the addresses that a server has listed. */
export function selectFallbacks(
  listed: readonly string[],
  matches: (address: Address) => boolean = () => true,
): readonly Address[] {
  return (listed.filter(isIpAndPort) as Address[]).filter(matches).slice(0, FALLBACK_SERVERS_MAX);
}
