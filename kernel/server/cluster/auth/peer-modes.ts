/**
 * Tracks the security modes of the other servers. A cluster is only as secure as its most open server, so modes that
 * differ for a long time are reported as a problem.
 *
 * Sealed datagrams carry their sender's mode. For older releases we fetch the status page over TLS instead.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { peerEntryAt } from "../../../gossip/address-aliases.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isJsonObject, parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { SecurityMode } from "../../../boundary/security-mode.ts";
import { summariseServers } from "../membership/format-server-list.ts";
import type { PeerSecurityMode } from "../../state/cluster/auth.ts";
import { requestPage } from "../../state/network-effects.ts";

/**
 * How long a peer's security mode may differ from ours before we report a problem. Migrating a cluster to closed mode
 * takes less time.
 */
const MISMATCH_TOLERANCE_MS = 86_400_000;
/**
 * How long a peer's reported security mode stays valid. Older releases do not put it in datagrams, so they are queried
 * at this interval.
 */
const MODE_TTL_MS = 3_600_000;
/** Interval between requests for the security mode of a server whose mode is unknown or differs from ours. */
const MODE_QUERY_INTERVAL_MS = 10_000;
export const QUERIES_IN_FLIGHT_MAX = 8;

/**
 * Records the mode that a datagram reveals about its sender.
 *
 * @param mode null for a sealed datagram that carries no mode, or `open` for a datagram from a server without a key
 */
export function recordPeerMode(node: NodeState, from: Address, mode: SecurityMode | null): void {
  const address = peerEntryAt(node.gossip.view, from)?.address;
  if (address === undefined) return;
  // Allow an immediate request for a newly seen server's security mode, because it may have been down during our last
  // request.
  if (mode === null && !node.auth.modes.has(address)) node.auth.modeQueriedAt.delete(address);
  const peerMode = touchPeerMode(node, address);
  // If the peer's datagrams stop carrying its security mode, forget the old mode, because the peer may now run a
  // different release.
  if (mode !== null || peerMode.isInDatagrams) peerMode.mode = mode;
  peerMode.isInDatagrams = mode !== null;
}

function touchPeerMode({ auth: { modes }, now }: NodeState, address: Address): PeerSecurityMode {
  const peerMode = modes.get(address) ?? {
    mode: null,
    isInDatagrams: false,
    seenAt: now.mono,
    differsSince: null,
  };
  peerMode.seenAt = now.mono;
  modes.set(address, peerMode);
  return peerMode;
}

/**
 * Requests a server's security mode, unless it was requested within `intervalMs` or too many such requests are in
 * flight.
 */
function queryPeerMode(node: NodeState, address: Address, intervalMs: number): void {
  const { auth } = node;
  const queriedAt = auth.modeQueriedAt.get(address);
  if (
    auth.modeQueriesInFlight >= QUERIES_IN_FLIGHT_MAX ||
    (queriedAt !== undefined && node.now.mono - queriedAt < intervalMs)
  )
    return;
  auth.modeQueriedAt.set(address, node.now.mono);
  auth.modeQueriesInFlight += 1;
  requestPage(node, { kind: "mode", address }, "/status/", { tls: true });
}

/** Records the security mode shown on another server's status page. */
export function recordModeFromPage(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.auth.modeQueriesInFlight -= 1;
  const { run, security } = parseJsonPage(body) ?? {};
  const mode = isJsonObject(security) && run !== node.membership.incarnationId ? security["mode"] : null;
  if (mode === "mixed" || mode === "closed") touchPeerMode(node, address).mode = mode;
}

/**
 * Refreshes the peers' modes, and reports those that have differed from ours for too long. Called once per gossip
 * round.
 */
export function checkPeerModes(node: NodeState): void {
  const { modes, modeQueriedAt } = node.auth;
  const { listed } = node.gossip.view;
  const own = node.config.security.mode;
  for (const address of modeQueriedAt.keys()) if (!listed.has(address)) modeQueriedAt.delete(address);
  const mismatched: PeerListEntry[] = [];
  for (const [address, peerMode] of modes) {
    const entry = listed.get(address);
    // Track a peer in open mode only while we are in mixed mode. In closed mode, that peer is already reported as a
    // separate problem.
    const isStale =
      node.now.mono - peerMode.seenAt >= MODE_TTL_MS || (peerMode.mode === "open" && own !== "mixed");
    if (entry === undefined || entry.isDelisted || isStale) {
      modes.delete(address);
      continue;
    }
    if (!peerMode.isInDatagrams)
      queryPeerMode(node, address, peerMode.mode === own ? MODE_TTL_MS : MODE_QUERY_INTERVAL_MS);
    if (peerMode.mode === own) peerMode.differsSince = null;
    if (peerMode.mode === own || peerMode.mode === null) continue;
    peerMode.differsSince ??= node.now.wall;
    if (node.now.wall - peerMode.differsSince >= MISMATCH_TOLERANCE_MS) mismatched.push(entry);
  }
  setProblem(node, "modes", mismatched.length === 0 ? null : modeMismatchProblem(node, mismatched));
}

function modeMismatchProblem({ config, auth }: NodeState, mismatched: readonly PeerListEntry[]): Problem {
  const inMode = (mode: SecurityMode): readonly PeerListEntry[] =>
    mismatched.filter(({ address }) => auth.modes.get(address)?.mode === mode);
  const peerMode = (["mixed", "closed"] as const).find((mode) => inMode(mode).length > 0) ?? "open";
  return problemOf("modes_differ", {
    mode: config.security.mode,
    peer_mode: peerMode,
    ...summariseServers(inMode(peerMode)),
  });
}
