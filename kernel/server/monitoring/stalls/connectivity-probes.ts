/**
 * Diagnoses peers whose gossip arrives over UDP, but that are unreachable over TCP or only receive small packets.
 * Firewalls and tunnels cause this silently, so the only symptom is requests that time out.
 *
 *   request fails -> periodic probe: fetch a short and a long HTTP page -> both arrive: healthy
 *                                     `-> one keeps failing for minutes: report a problem
 *
 * A peer whose datagrams do not arrive either is down, which `membership/failure-detector.ts` reports.
 */
import { sendChallenge } from "../../../gossip/address-aliases.ts";
import { lastSeenAtAddress, type PeerListEntry } from "../../../gossip/peer-table.ts";
import type { Address, ConnId, MonoMs } from "../../../core/model/ids.ts";
import { isOwnPeerEntry } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import { connectionTo, isConnOpen } from "../../../rpc/connections.ts";
import type { ConnectivityFault, ConnectivityProbe, ProbeOperation } from "../../state/monitoring/stalls.ts";
import { requestPage } from "../../state/network-effects.ts";

/**
 * Maximum number of peers probed at once. A small sample is enough to diagnose a firewall in front of a thousand
 * servers.
 */
export const PROBED_PEERS_MAX = 16;
/**
 * Number of connectivity probes sent to a peer within `limits.stillMs`, the time after which a fault is reported as a
 * problem.
 */
const PROBES_PER_PERIOD = 10;
/** Minimum number of consecutive probes that must find the same fault, however much time has passed. */
const FAILED_PROBES_MIN = 3;
/** A response larger than this needs more than one packet on any link. */
const PACKET_BYTES_MAX = 1_500;
/**
 * The short and long pages to probe, which all releases with features serve. `LEGACY_PROBE_PATH` is the shortest page of
 * 0.6.12.
 */
const PROBE_PATHS = { short: "/livez", long: "/metrics" } as const;
const LEGACY_PROBE_PATH = "/configs/";

/**
 * Starts probing a peer after a TCP connection or request to it failed. The first probe waits for one interval, because
 * most failures are timeouts of a busy peer, which an immediate probe would slow down further.
 */
export function startProbingPeer(node: NodeState, address: Address): void {
  const { probes } = node.stalls;
  const entry = node.gossip.view.listed.get(address);
  if (
    probes.has(address) ||
    probes.size >= PROBED_PEERS_MAX ||
    entry === undefined ||
    !isLivePeer(node, entry)
  )
    return;
  const initial = {
    since: node.now.mono,
    probedAt: null,
    nextAt: nextProbeTime(node),
    failures: 0,
    inFlight: 0,
  };
  probes.set(address, { fault: null, suspected: null, dialFailures: 0, ...initial, received: new Set() });
}

function nextProbeTime({ now, config }: NodeState): MonoMs {
  return (now.mono + config.limits.stillMs / PROBES_PER_PERIOD) as MonoMs;
}

function isLivePeer(node: NodeState, entry: PeerListEntry): boolean {
  const isDown = entry.probes?.of === "udp" && entry.probes.reported !== null;
  return entry.currentPeer !== null && !entry.isDelisted && !isDown && !isOwnPeerEntry(node, entry);
}

/**
 * Counts an RPC response from a peer as a successful connectivity probe. A large response proves that large packets get
 * through too.
 */
export function recordPeerResponse(
  { connections, stalls: { probes } }: NodeState,
  conn: ConnId,
  bytes: number,
): void {
  if (probes.size === 0) return;
  const address = connections.conns.get(conn)?.address;
  const probe = address === undefined ? undefined : probes.get(address);
  if (address === undefined || probe === undefined) return;
  if (bytes > PACKET_BYTES_MAX) probes.delete(address);
  else probe.received.add("short");
}

/** Withdraws the suspicion that a peer's TCP port is closed, after the peer has responded there. */
export function recordOpenPort({ stalls }: NodeState, address: Address): void {
  const probe = stalls.probes.get(address);
  if (probe?.fault === "closed") probe.fault = null;
  if (probe?.suspected === "closed") probe.suspected = probe.fault;
}

/** Evaluates finished connectivity probes and starts those that are due. Called once per gossip round. */
export function runConnectivityProbes(node: NodeState): void {
  const { probes } = node.stalls;
  for (const [address, probe] of probes) {
    const entry = node.gossip.view.listed.get(address);
    if (entry === undefined || !isLivePeer(node, entry)) {
      probes.delete(address);
      continue;
    }
    if (probe.inFlight > 0 || node.now.mono < probe.nextAt) continue;
    if (probe.probedAt !== null) evaluateProbe(node, entry, probe, probe.probedAt);
    if (!probes.has(address)) continue;
    probe.probedAt = node.now.mono;
    probe.nextAt = nextProbeTime(node);
    probe.received.clear();
    probe.dialFailures = countDialFailures(node, address);
    connectionTo(node.connections, address, node.now.mono, node.effects);
    const isLegacy = entry.currentPeer?.features == null;
    probe.inFlight = isLegacy ? 1 : 2;
    const shortPath = isLegacy ? LEGACY_PROBE_PATH : PROBE_PATHS.short;
    requestPage(node, { kind: "trial", address, page: "short" }, shortPath);
    if (isLegacy) probe.received.add("long");
    else requestPage(node, { kind: "trial", address, page: "long" }, PROBE_PATHS.long);
  }
}

/**
 * Evaluates the last probe. It counts only if the peer has been seen since it began. Otherwise the peer is pinged, as a
 * large cluster gossips rarely.
 */
function evaluateProbe(
  node: NodeState,
  entry: PeerListEntry,
  probe: ConnectivityProbe,
  triedAt: MonoMs,
): void {
  const { view } = node.gossip;
  if (clearIfHealthy(node, entry.address, probe)) return;
  if ((lastSeenAtAddress(view, entry) ?? 0) <= triedAt)
    return sendChallenge(view, entry, node.now.mono, node.runtime.prng, node.effects);
  const found = probe.received.has("long") ? "barred" : probe.received.has("short") ? "narrow" : "closed";
  // After any other fault has ended, HTTP works at once, while the next connection attempt waits for its backoff.
  if (found === "barred" && countDialFailures(node, entry.address) === probe.dialFailures) return;
  probe.failures = found === probe.suspected ? probe.failures + 1 : 1;
  probe.suspected = found;
  if (probe.failures >= FAILED_PROBES_MIN) probe.fault = found;
}

function countDialFailures({ connections }: NodeState, address: Address): number {
  return connections.failures.get(address)?.count ?? 0;
}

/**
 * Stops probing a peer if both the short and the long probe page arrived and a connection to it is open. Returns true
 * if probing stopped.
 */
function clearIfHealthy(
  { connections, stalls }: NodeState,
  address: Address,
  { received }: ConnectivityProbe,
): boolean {
  const conn = connections.dialled.get(address);
  const isHealthy =
    received.has("short") && received.has("long") && conn !== undefined && isConnOpen(connections, conn);
  return isHealthy && stalls.probes.delete(address);
}

export function handleProbeResult(
  node: NodeState,
  { address, page }: ProbeOperation,
  succeeded: boolean,
): void {
  const probe = node.stalls.probes.get(address);
  if (probe === undefined) return;
  probe.inFlight = Math.max(0, probe.inFlight - 1);
  if (succeeded) probe.received.add(page);
  if (succeeded) recordOpenPort(node, address);
  clearIfHealthy(node, address, probe);
}

/** Returns the connectivity fault that has affected a peer for at least `thresholdMs`, or null if none is known. */
export function connectivityFaultOf(
  { stalls: { probes }, config }: NodeState,
  address: Address,
  now: MonoMs,
  thresholdMs: number = config.limits.stillMs,
): ConnectivityFault | null {
  const probe = probes.get(address);
  return probe !== undefined && now - probe.since >= thresholdMs ? probe.fault : null;
}
