/**
 * Decides from which servers a survey fetches `/peers/`. The page has an entry for each server, so fetching it from all of
 * them would make the traffic quadratic.
 *
 *   status page has a peer digest --> the list of a server with the same digest has been read --> copy that list
 *                                 |-> such a list is being fetched --> wait for it
 *                                 `-> otherwise, or without a digest --> fetch
 *
 * The first few servers are always asked, because only the page itself shows when each peer was last seen.
 */
import { type DigestedPeer, digestOfPeers } from "../../boundary/status/peer-digest.ts";
import type { MachineId } from "../../core/model/ids.ts";
import { relayTargetOf } from "./routing.ts";
import type { SurveyState, SurveyTarget } from "./state.ts";

/** Up to this size, requests to every server cost little, and find a fault sooner than digests and receipts do. */
export const SMALL_CLUSTER_SERVERS_MAX = 8;
export const PEERS_PAGE = "/peers/";

export function isSmallCluster({ servers, reportedAddresses }: SurveyState): boolean {
  return Math.max(servers.size, reportedAddresses.size) <= SMALL_CLUSTER_SERVERS_MAX;
}

/** Records a server's `/peers/` page, so that servers with the same peers need not send theirs. */
export function recordPeerList(server: SurveyTarget, peers: readonly DigestedPeer[]): void {
  server.peerList = { kind: "read", peers, digest: digestOfPeers(peers) };
}

/** Obtains the peer lists that were deferred until the servers' status pages arrived. */
export function planPeerLists(state: SurveyState): void {
  const servers = [...state.servers.values()];
  const deferred = servers.filter(
    ({ phase, page, peerList }) => phase === "asked" && page !== null && peerList.kind === "deferred",
  );
  if (deferred.length === 0) return;
  const sources = new Map<string | null, SurveyTarget>();
  for (const server of servers) {
    const { phase, peerList } = server;
    if (peerList.kind !== "read" && (peerList.kind !== "requested" || phase !== "asked")) continue;
    const digest = clusterDigestOf(state, server);
    if (peerList.kind === "read" || !sources.has(digest)) sources.set(digest, server);
  }
  for (const server of deferred) {
    const digest = clusterDigestOf(state, server);
    const source = digest === null ? undefined : sources.get(digest);
    // A source that needs a retry may be down, so the client does not wait for it.
    const isAwaited = source?.direct.state === "working" && source.direct.attempts === 1;
    if (source?.peerList.kind === "read")
      copyPeerList(state, server, [...source.peerList.peers, ...ownEntryOf(state, source)]);
    else if (!isAwaited && source?.relayed.state !== "working") {
      server.peerList = { kind: "requested" };
      server.needed.set(PEERS_PAGE, null);
      sources.set(digest, server);
    }
  }
}

/** Returns the digest of a server and its peers, which is equal for servers that see the same cluster, or null if unknown. */
function clusterDigestOf(state: SurveyState, server: SurveyTarget): string | null {
  const { peerList, page } = server;
  const digest = peerList.kind === "read" ? peerList.digest : (page?.peerDigest ?? null);
  const own = ownEntryOf(state, server);
  return digest === null || own.length === 0 ? null : digestOfPeers(own, digest);
}

function ownEntryOf(state: SurveyState, server: SurveyTarget): readonly DigestedPeer[] {
  const machine = server.page?.machine ?? null;
  if (machine === null || server.isBalancer) return [];
  return [{ machine, address: relayTargetOf(state, server).address ?? server.address }];
}

/** The copy has no times, so the server counts as having recently seen every peer that it does not report as silent. */
function copyPeerList(
  { sightings }: SurveyState,
  server: SurveyTarget,
  members: readonly DigestedPeer[],
): void {
  server.peerList = { kind: "copied" };
  const silent = new Set(server.page?.silent?.map(({ addr }) => addr));
  for (const { machine, address } of members) {
    if (machine === server.page?.machine) continue;
    server.peers.add(machine as MachineId);
    const sighting = sightings.get(address);
    if (sighting !== undefined && !silent.has(address))
      sightings.set(address, { ...sighting, witnessCount: sighting.witnessCount + 1 });
  }
}
