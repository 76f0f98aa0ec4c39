/**
 * Discovers the cluster's security mode for a new server that has a cluster key but no configured mode. Such a server
 * must not expose a closed cluster by accepting plaintext.
 *
 *   quiet: queries listed servers over TLS, sends no plaintext -> any is closed: closed, permanently
 *     `-> all were queried, or 3 seconds have passed: provisionally mixed -> any is closed: closed, permanently
 *                                                          `-> all have a key and are mixed: mixed, permanently
 *
 * Until the mode is settled (`follows`), we accept nothing from a server with a key unless we know that it is in mixed
 * mode. Plaintext never decides the mode, because any host can forge it.
 */
import { peerEntryAt } from "../../../gossip/address-aliases.ts";
import { scheduleRoundNow } from "../../../gossip/state.ts";
import type { Address, MonoMs } from "../../../core/model/ids.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { isOwnPeerEntry } from "../membership/roster.ts";
import type { KeyedMode } from "../../../boundary/security-mode.ts";
import { MODE_QUERY_INTERVAL_MS, queryPeerMode, recordModeFromPage } from "./peer-modes.ts";

const QUIET_PERIOD_MS = 3_000; // servers that are down must not block our start
/**
 * Minimum interval between requests for a server's security mode while we drop its datagrams because that mode is
 * unknown.
 */
const BLOCKED_QUERY_INTERVAL_MS = 1_000;

/**
 * Returns true if a sealed datagram may be accepted, which during mode discovery requires a sender in mixed mode.
 *
 * @param reportedMode the mode that the datagram reports
 */
export function mayAcceptSealed(node: NodeState, from: Address, reportedMode: KeyedMode | null): boolean {
  if (node.config.security.follows !== true || reportedMode === "mixed") return true;
  const address = peerEntryAt(node.gossip.view, from)?.address;
  const mode = reportedMode ?? (address === undefined ? null : node.auth.modes.get(address)?.mode);
  if (mode === "closed") adoptClosedMode(node, address ?? from);
  else if (mode !== "mixed" && address !== undefined) queryPeerMode(node, address, BLOCKED_QUERY_INTERVAL_MS);
  return mode === "mixed";
}

/**
 * Like `mayAcceptSealed`, for a connection from a server with a key. It is matched by host, because its source port is
 * arbitrary.
 */
export function mayAcceptPeerUpdates({ config, auth, gossip }: NodeState, from: Address): boolean {
  if (config.security.follows !== true) return true;
  const host = from.slice(0, from.lastIndexOf(":") + 1);
  const addresses = [...gossip.view.listed.keys()].filter((address) => address.startsWith(host));
  return addresses.some((address) => auth.modes.get(address)?.mode === "mixed");
}

export function handleModeResponse(node: NodeState, address: Address, body: Uint8Array | null): void {
  if (recordModeFromPage(node, address, body) === "closed") adoptClosedMode(node, address);
}

function adoptClosedMode(node: NodeState, address: Address): void {
  if (node.config.security.follows !== true) return;
  logEvent(node, "closed_server_followed", { address });
  node.effects.push({ kind: "settle_mode", mode: "closed" });
}

/**
 * Queries the peers' modes once per gossip round, because a closed server that does not list us sends us no datagrams.
 */
export function discoverClusterMode(node: NodeState): void {
  const { auth, gossip, config } = node;
  if (config.security.follows !== true) return;
  const others = [...gossip.view.listed.values()].filter(
    (each) => !each.isDelisted && !isOwnPeerEntry(node, each),
  );
  const undecided = others.filter(({ address }) => auth.modes.get(address)?.mode !== "mixed");
  for (const { address } of undecided) {
    const peerMode = auth.modes.get(address);
    const usesPlaintext =
      peerMode?.mode === "open" && node.now.mono - peerMode.seenAt < config.limits.silentAfterMs;
    if (!usesPlaintext) queryPeerMode(node, address, MODE_QUERY_INTERVAL_MS);
  }
  if (auth.isPeerListResolved && others.length > 0 && undecided.length === 0)
    node.effects.push({ kind: "settle_mode", mode: "mixed" });
}

/**
 * Ends the quiet period and emits `ready` once the peers have been queried or the time is up. Called after every step.
 */
export function endQuietPeriod(node: NodeState): void {
  const { auth, gossip, config } = node;
  if (auth.quiet === null || node.effects.some(({ kind }) => kind === "settle_mode")) return;
  auth.quiet.until ??= (node.now.mono + QUIET_PERIOD_MS) as MonoMs;
  if (config.security.follows === true && node.now.mono < auth.quiet.until) {
    for (const address of gossip.view.listed.keys()) queryPeerMode(node, address, MODE_QUERY_INTERVAL_MS);
    if (auth.modeQueriesInFlight > 0 || !auth.isPeerListResolved) return;
  }
  auth.quiet = null;
  scheduleRoundNow(gossip, node.now);
  node.effects.push({ kind: "ready" });
}
