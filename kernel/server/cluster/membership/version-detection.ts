/**
 * Detects from their status pages which listed servers run this implementation rather than 0.6.12.
 *
 * A 0.6.12 server crashes on an image with a file name that is not UTF-8, because it cannot encode the name as the hint
 * of a block request, and it crashes again at every start. We therefore accept such an image only once all listed
 * servers are known to be newer, and send its index only to such servers.
 *
 * A server can be downgraded at any time. Any connection with its host that opens or closes therefore invalidates the
 * result.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { type Address, type ConnId, type MonoMs, type VPath, hostOf } from "../../../core/model/ids.ts";
import { isNonLegacyStatus, parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import type { NodeState } from "../../state/node-state.ts";
import { requestPage } from "../../state/network-effects.ts";

const PROBES_IN_FLIGHT_MAX = 32;
const PROBE_INTERVAL_MS = 1_000;
/**
 * Minimum lifetime of a probe result. Without it, clients that keep connecting from a peer's host could block images
 * forever.
 */
const RESULT_TTL_MS_MIN = 5_000;
/**
 * Maximum number of unlisted servers whose detected software version is cached. At the limit, all of those entries are
 * discarded.
 */
const UNLISTED_MAX = 256;

/** Returns true if every listed server is known to support file names that are not UTF-8. */
export function allPeersSupportNonUtf8(node: NodeState): boolean {
  for (const address of node.gossip.view.listed.keys()) if (!isKnownCurrent(node, address)) return false;
  return true;
}

/** Returns the sorted addresses of the listed servers that may be running 0.6.12. */
function possiblyLegacyPeers(node: NodeState): readonly Address[] {
  return [...node.gossip.view.listed.keys()].filter((address) => !isKnownCurrent(node, address));
}

function isKnownCurrent(node: NodeState, address: Address): boolean {
  if (isOwn(node, address)) return true;
  const peerVersion = node.membership.peerVersions.get(address);
  if (peerVersion?.isOurs !== true) return false;
  return (
    peerVersion.probedAt >= peerVersion.invalidatedAt ||
    node.runtime.clock.mono - peerVersion.probedAt < RESULT_TTL_MS_MIN
  );
}

/**
 * Invalidates the results for a host after a connection with it opens or closes, because its server may have been
 * replaced.
 */
export function invalidatePeerVersions(
  { membership: { peerVersions }, now }: NodeState,
  remote: Address | undefined,
): void {
  if (peerVersions.size === 0 || remote === undefined) return;
  const host = hostOf(remote);
  for (const [address, peerVersion] of peerVersions)
    if (hostOf(address) === host) peerVersion.invalidatedAt = now.mono;
}

/**
 * Forgets a server's result when its gossip stops offering features: it was downgraded, or has disabled all of them.
 */
export function forgetPeerVersion({ membership: { peerVersions } }: NodeState, address: Address): void {
  peerVersions.delete(address);
}

function isOwn({ membership, gossip }: NodeState, address: Address): boolean {
  return membership.ownAddresses.has(address) || gossip.view.loggedOwnAddresses.has(address);
}

/** Probes every listed server that may be running 0.6.12. Called when an image has a file name that is not UTF-8. */
export function probePeerVersions(node: NodeState): void {
  for (const address of possiblyLegacyPeers(node)) probePeerVersion(node, address);
}

function probePeerVersion(node: NodeState, address: Address): void {
  const { peerVersions } = node.membership;
  const before = peerVersions.get(address);
  if (before !== undefined && (before.isInFlight || node.now.mono - before.probedAt < PROBE_INTERVAL_MS))
    return;
  if ([...peerVersions.values()].filter(({ isInFlight }) => isInFlight).length >= PROBES_IN_FLIGHT_MAX)
    return;
  if (before === undefined && peerVersions.size >= node.gossip.view.listed.size + UNLISTED_MAX)
    forgetUnlistedPeerVersions(node);
  const { isOurs = null, invalidatedAt = node.now.mono } = before ?? {};
  peerVersions.set(address, { isOurs, probedAt: node.now.mono, isInFlight: true, invalidatedAt });
  requestPage(node, { kind: "dialect", address }, "/status/");
}

export function handleVersionProbe(node: NodeState, address: Address, body: Uint8Array | null): void {
  const peerVersion = node.membership.peerVersions.get(address);
  if (peerVersion === undefined) return;
  peerVersion.isInFlight = false;
  const page = parseJsonPage(body);
  if (page !== null) peerVersion.isOurs = isNonLegacyStatus(page);
  probePeerVersions(node); // in a large cluster, probe the next servers
}

/** Forgets the detected software versions of servers that are not in the peer list. */
export function forgetUnlistedPeerVersions({
  membership: { peerVersions },
  gossip: { view },
}: NodeState): void {
  for (const address of peerVersions.keys()) if (!view.listed.has(address)) peerVersions.delete(address);
}

/**
 * Returns true if the server on this connection may be sent an index with non-UTF-8 names. It must have been probed
 * since it connected, so that a downgrade is noticed. Otherwise we probe it now, in time for its next request. An
 * unlisted server is probed on our own port.
 */
export function peerSupportsNonUtf8(node: NodeState, conn: ConnId): boolean {
  const connection = node.connections.conns.get(conn);
  if (connection === undefined) return false;
  const host = hostOf(connection.address);
  const listed = [...node.gossip.view.listed.keys()].filter((address) => hostOf(address) === host);
  const addresses = listed.length > 0 ? listed : [`${host}:${node.config.port}` as Address];
  const unverified = addresses.filter(
    (address) => !isOwn(node, address) && !isVerifiedSince(node, address, connection.openedAt),
  );
  for (const address of unverified) probePeerVersion(node, address);
  return unverified.length === 0;
}

function isVerifiedSince({ membership: { peerVersions } }: NodeState, address: Address, at: MonoMs): boolean {
  const peerVersion = peerVersions.get(address);
  return peerVersion?.isOurs === true && peerVersion.probedAt >= at;
}

/** Returns the message that tells the operator why an image with a non-UTF-8 file name is not accepted. */
export function nonUtf8NameProblem(node: NodeState, path: VPath, file: string): Problem {
  // The list may be empty, because the peer may have identified its software version since the image was rejected.
  const servers = possiblyLegacyPeers(node);
  return problemOf("name_not_utf8", { path, file, servers: servers.slice(0, 1), count: servers.length });
}
