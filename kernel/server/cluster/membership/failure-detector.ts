/**
 * Failure detector: diagnoses listed servers that send no gossip or do not respond over TCP, and reports them as
 * problems.
 *
 * In a large cluster each peer contacts us only rarely. A peer that has been silent for a minute is therefore first
 * pinged over UDP, which every server responds to, and only then probed over TCP.
 *
 *   seen -> silent for a minute -> pinged -> status page requested -> three failures: the server is down
 *     ^                                             `-> three responses but no datagram: UDP is blocked
 *     `- on any packet
 *
 *   seen -> a TCP request fails -> status page requested -> three failures while packets arrive: TCP is blocked
 *
 * Packets must arrive before, between and after those three failures. Otherwise the server was merely down meanwhile.
 *
 * Each cause is reported as one problem. If all peers show the same fault, we report that this server is isolated
 * (`network`). A peer whose datagrams are dropped because of its cluster key is reported only as `key of ADDRESS`.
 *
 * The IPv4 and IPv6 addresses of one name count as one server, which needs to be seen at only one of them.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type ConnectivityError } from "../../../boundary/status/connectivity-errors.ts";
import type { Event } from "../../../boundary/event.ts";
import { sendChallenge, sendPing, recentUnlistedSenders } from "../../../gossip/address-aliases.ts";
import {
  belongsToOtherMachine,
  lastSeenAtAddress,
  exceedsGossipFanout,
  type PeerListEntry,
  type ProbeState,
  describeAddress,
} from "../../../gossip/peer-table.ts";
import type { Address, MonoMs } from "../../../core/model/ids.ts";
import { machineIdFieldOf, parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { sample } from "../../../core/base/prng.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { requestPage } from "../../state/network-effects.ts";
import { addressesOfServers, serverAt, isOwnPeerEntry } from "./roster.ts";
import { requestIdentity } from "./verify-machine-id.ts";

const PROBES_REQUIRED = 3;
const PROBE_INTERVAL_MS = 5_000;
const FIRST_PROBE_DELAY_MS = 3_000; // lets servers that start together see each other
/**
 * Probe interval in the first minute for a peer that we have never seen. Its status page may reveal that it uses
 * another address.
 */
const UNSEEN_PROBE_INTERVAL_MS = 20_000;
/** Interval between probes of an unresponsive peer once it has been reported as a problem. */
const REPORTED_PROBE_INTERVAL_MS = 60_000;
/** Maximum number of known peers pinged per round. More would add noticeable load in a cluster of thousands. */
const PINGS_PER_ROUND_MAX = 2;
/**
 * Average number of peer addresses checked for silence per gossip round. A longer peer list is checked only every few
 * rounds.
 */
const ADDRESSES_PER_ROUND = 500;
/**
 * We blame this server's own network instead of its peers once this many peers show the same fault and no peer works.
 */
const WITNESSES_MIN = 2;

/** Pings and probes silent peers, and updates their problems. Called once per gossip round. */
export function detectSilentPeers(node: NodeState): void {
  const { listed } = node.gossip.view;
  const rounds = Math.ceil(listed.size / ADDRESSES_PER_ROUND);
  if (rounds > 1 && node.gossip.rounds.roundNumber % rounds !== 0) return;
  for (const [address, { until }] of node.connections.failures)
    if (node.now.mono < until) handleTcpFailure(node, address);
  const suspects = [...listed.values()].filter(
    (entry) => entry.probes !== null || !isSeenRecently(node, entry),
  );
  let pingsLeft = PINGS_PER_ROUND_MAX * Math.max(1, rounds);
  let firstSkipped: string | null = null;
  const servers: ReadonlySet<PeerListEntry> = suspects.length === 0 ? new Set() : addressesOfServers(node);
  const unidentified = new Set(
    [...servers].flatMap((each) => (serverAt(node, each) === null ? [each.name] : [])),
  );
  // Resume pinging at the first address that the previous gossip round had to skip.
  const from = suspects.findIndex(({ address }) => address >= node.membership.pingCursor);
  for (const entry of [...suspects.slice(Math.max(0, from)), ...suspects.slice(0, Math.max(0, from))]) {
    const transport = isSeenRecently(node, entry) ? "tcp" : "udp";
    // If a server has several addresses, probe only its main one, unless this address may be the only one at which it
    // responds.
    const isIgnored =
      !servers.has(entry) && (serverAt(node, entry) !== null || !unidentified.has(entry.name));
    if (isIgnored || entry.probes?.of !== transport) clearSilence(node, entry);
    if (isIgnored || (transport === "tcp" && entry.probes === null)) continue;
    const isKnown = entry.currentPeer !== null;
    if (entry.probes === null && isKnown) {
      if (pingsLeft === 0) {
        firstSkipped ??= entry.address;
        continue;
      }
      pingsLeft -= 1;
      entry.probes = newSilence("udp", node.now.mono, PROBE_INTERVAL_MS);
      sendPing(node.gossip.view, entry, node.now.mono, node.runtime.prng, node.effects);
      continue;
    }
    const silence = (entry.probes ??= newSilence("udp", node.now.mono, FIRST_PROBE_DELAY_MS));
    updateDiagnosis(node, entry, silence, servers.has(entry));
    if (node.now.mono >= silence.nextProbeAt && !silence.isInFlight) sendProbe(node, entry, silence);
  }
  node.membership.pingCursor = firstSkipped ?? "";
  reportCauses(node, suspects);
}

function reportCauses(node: NodeState, suspects: readonly PeerListEntry[]): void {
  const { membership, problems } = node;
  // Ignore peers that are silent because of a cluster key mismatch, since they are no evidence of a network fault.
  const isKeyProblem = (address: Address): boolean =>
    membership.explainedSilences.has(address) && !problems.list.has("network");
  const silences = suspects.flatMap(({ address, probes }) =>
    probes === null || isKeyProblem(address) ? [] : [probes],
  );
  const localFault = diagnoseLocalFault(node, silences);
  const before = new Set(membership.explainedSilences);
  membership.explainedSilences.clear();
  for (const entry of suspects) {
    const { address, probes } = entry;
    if (probes === null || probes.reported === null) continue;
    const about = peerProblemId(address);
    if (probes.reported === localFault?.explains || problems.list.has(`key of ${address}`)) {
      membership.explainedSilences.add(address);
      setProblem(node, about, null);
    } else if (before.has(address)) {
      // The problem that explained this peer's silence has cleared, so discard its probe results and diagnose it again.
      Object.assign(probes, {
        failures: 0,
        successes: 0,
        diagnosis: null,
        reported: null,
        nextProbeAt: node.now.mono,
      });
    } else if (!entry.isDelisted && !problems.list.has(about))
      setProblem(node, about, silenceProblem(node, entry, probes.reported));
  }
  setProblem(node, "network", localFault?.problem ?? null);
}

/**
 * A fault of this server. Peers with the diagnosis `explains` are not reported; it is null if one peer could be the
 * cause.
 */
type LocalFault = { readonly problem: Problem; readonly explains: ConnectivityError | null };

function diagnoseLocalFault(node: NodeState, silences: readonly ProbeState[]): LocalFault | null {
  const { lastPacketAt } = node.gossip.view;
  const seenAt = lastPacketAt ?? node.runtime.startedAt;
  // This server is isolated if a peer is reported as silent and no packet has arrived since that silence began, or
  // recently. In a large cluster some peer is always nearly due for probing, so a report can come soon after our own
  // port is closed.
  const isIsolated = silences.some(
    ({ reported, since }) => reported !== null && (since > seenAt || !isRecent(node, seenAt)),
  );
  if (isIsolated) {
    if (node.auth.rejected.size > 0) return null; // datagrams rejected for their key prove that the port is open
    const running = silences.filter(({ successes }) => successes > 0);
    return {
      problem: problemOf("udp_blocked", {
        port: node.config.port,
        last_seen: lastSeenTime(node, lastPacketAt),
      }),
      explains: running.length < WITNESSES_MIN ? null : "tcp_only",
    };
  }
  const closed = silences.filter(
    ({ of, failures, since }) => of === "tcp" && failures > 0 && since > node.membership.lastPageAt,
  );
  if (closed.length < WITNESSES_MIN || closed.every(({ reported }) => reported === null)) return null;
  return { problem: problemOf("tcp_blocked", { port: node.config.port }), explains: "udp_only" };
}

/** Starts TCP probes after a request failed to a peer whose datagrams still arrive. */
export function handleTcpFailure(node: NodeState, address: Address): void {
  const entry = node.gossip.view.listed.get(address);
  if (entry !== undefined && isHealthy(node, entry))
    entry.probes = newSilence("tcp", node.now.mono, PROBE_INTERVAL_MS);
}

/**
 * Probes a few other peers, because their responses show on which side a port is closed. They are chosen at random: when
 * a cluster is overloaded, all servers see timeouts, and the probes of all would overwhelm a fixed choice.
 */
function probeWitnesses(node: NodeState): void {
  const entries = [...node.gossip.view.listed.values()];
  const wanted = WITNESSES_MIN + 1 - entries.filter(({ probes }) => probes?.of === "tcp").length;
  const healthy = entries.filter((entry) => isHealthy(node, entry));
  for (const entry of sample(node.runtime.prng, healthy, Math.max(0, wanted)))
    entry.probes = newSilence("tcp", node.now.mono, 0);
}

function isHealthy(node: NodeState, entry: PeerListEntry): boolean {
  return entry.currentPeer !== null && entry.probes === null && isSeenRecently(node, entry);
}

/**
 * Records a response or a new connection from a listed address that we contacted over TCP. It disproves a closed port,
 * so earlier failed probes are forgotten.
 */
export function recordTcpResponse(node: NodeState, address: Address): void {
  const entry = node.gossip.view.listed.get(address);
  if (entry === undefined || isOwnPeerEntry(node, entry)) return;
  node.membership.lastPageAt = node.now.mono;
  if (entry.probes?.of !== "tcp") return;
  if (entry.probes.reported === null) Object.assign(entry.probes, { failures: 0, diagnosis: null });
  else clearSilence(node, entry);
}

function newSilence(transport: ProbeState["of"], now: MonoMs, delayMs: number): ProbeState {
  const nextProbeAt = (now + delayMs) as MonoMs;
  const initial = {
    failures: 0,
    successes: 0,
    isInFlight: false,
    failedAt: now,
    diagnosis: null,
    reported: null,
  };
  return { of: transport, since: now, nextProbeAt, ...initial };
}

function isRecent({ config, now }: NodeState, at: MonoMs): boolean {
  return now.mono - at < config.limits.silentAfterMs;
}

function isSeenRecently(node: NodeState, entry: PeerListEntry): boolean {
  const seenAt = lastSeenAtAddress(node.gossip.view, entry);
  return seenAt !== null && isRecent(node, seenAt);
}

function clearSilence(node: NodeState, entry: PeerListEntry): void {
  if (entry.probes === null) return;
  if (entry.probes.reported !== null) setProblem(node, peerProblemId(entry.address), null);
  entry.probes = null;
}

function updateDiagnosis(
  node: NodeState,
  entry: PeerListEntry,
  silence: ProbeState,
  isServer: boolean,
): void {
  // A failed TCP probe may only mean that the server has just died. We know that TCP is blocked only if a UDP packet
  // arrived after that probe.
  const isSure = silence.of === "udp" || (entry.lastSeenAt ?? 0) > silence.failedAt;
  const diagnosis = isServer ? (isSure ? silence.diagnosis : silence.reported) : null;
  if (diagnosis === silence.reported) return;
  silence.reported = diagnosis;
  setProblem(node, peerProblemId(entry.address), null); // the new diagnosis is reported at the end of the round
}

function sendProbe(node: NodeState, entry: PeerListEntry, silence: ProbeState): void {
  if (node.membership.probesInFlight >= node.config.limits.silentAsksMax) return;
  node.membership.probesInFlight += 1;
  silence.isInFlight = true;
  const isEarly = lastSeenAtAddress(node.gossip.view, entry) === null && isRecent(node, silence.since);
  const intervalMs =
    silence.reported !== null
      ? REPORTED_PROBE_INTERVAL_MS
      : isEarly
        ? UNSEEN_PROBE_INTERVAL_MS
        : PROBE_INTERVAL_MS;
  silence.nextProbeAt = (node.now.mono + intervalMs) as MonoMs;
  const { address } = entry;
  // Also ping the peer over UDP: if only its TCP responses arrive, datagrams are being lost. When we are diagnosing TCP
  // in a small cluster, the regular gossip of the next round serves the same purpose.
  const shouldPing =
    entry.currentPeer !== null && (silence.of === "udp" || exceedsGossipFanout(node.gossip.view));
  if (shouldPing) sendChallenge(node.gossip.view, entry, node.now.mono, node.runtime.prng, node.effects);
  // Prefer a short page, which shows that the port is open even if large packets are being lost.
  const page = silence.of === "tcp" && entry.currentPeer?.features != null ? "/livez" : "/status/";
  requestPage(node, { kind: "silent", address }, page);
}

export function handleSilenceProbe(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.membership.probesInFlight -= 1;
  const entry = node.gossip.view.listed.get(address);
  const silence = entry?.probes ?? null;
  if (entry === undefined || silence === null) return;
  silence.isInFlight = false;
  const page = silence.of === "tcp" ? null : parseJsonPage(body);
  const hasResponded = silence.of === "tcp" ? body !== null : page !== null;
  // A reinstalled server drops the sealed datagrams for its old ID. If it sends from an alias, only TCP reveals the new one.
  const machine = page === null ? null : machineIdFieldOf(page);
  if (machine !== null && belongsToOtherMachine(entry, machine)) requestIdentity(node, entry);
  if (hasResponded && silence.of === "tcp") return clearSilence(node, entry);
  // A response from any peer since the first failure has already shown that our own port is open.
  if (silence.of === "tcp" && silence.since > node.membership.lastPageAt) probeWitnesses(node);
  // A failure says nothing about the TCP port unless the server has sent a packet since the previous failure.
  if (silence.of === "tcp" && (entry.lastSeenAt ?? 0) <= silence.failedAt) {
    silence.failedAt = node.now.mono;
    return;
  }
  // Do not wait for the long interval if this result contradicts the reported diagnosis.
  if (silence.reported === (hasResponded ? "unreachable" : "tcp_only"))
    silence.nextProbeAt = Math.min(silence.nextProbeAt, node.now.mono + PROBE_INTERVAL_MS) as MonoMs;
  silence.failures = hasResponded ? 0 : silence.failures + 1;
  silence.successes = hasResponded ? silence.successes + 1 : 0;
  if (!hasResponded) silence.failedAt = node.now.mono;
  if (lastSeenAtAddress(node.gossip.view, entry) === null && isRecent(node, silence.since)) return;
  if (silence.failures >= PROBES_REQUIRED)
    silence.diagnosis = silence.of === "tcp" ? "udp_only" : "unreachable";
  else if (silence.successes >= PROBES_REQUIRED) silence.diagnosis = "tcp_only";
}

/** Handles a new peer list: clears the problems of removed addresses, and reports names that did not resolve. */
export function updatePeerListProblems(
  node: NodeState,
  { peers, troubles: errors = [] }: Extract<Event, { kind: "peers_resolved" }>,
): void {
  const { peersMax } = node.config.limits;
  const names = new Map<string, Problem>(errors.map(({ name, ...problem }) => [name, problem]));
  if (peers.length > peersMax)
    names.set("list", problemOf("too_many_peers", { total: peers.length, limit: peersMax }));
  for (const about of node.problems.list.keys()) {
    if (!about.startsWith(PEER_PROBLEM_PREFIX)) continue;
    const name = about.slice(PEER_PROBLEM_PREFIX.length);
    const entry = node.gossip.view.listed.get(name as Address);
    if (!names.has(name) && (entry === undefined || entry.isDelisted)) setProblem(node, about, null);
  }
  for (const [name, problem] of names) setProblem(node, `${PEER_PROBLEM_PREFIX}${name}`, problem);
}
const PEER_PROBLEM_PREFIX = "peer ";

function peerProblemId(address: Address): ProblemSubject {
  return `${PEER_PROBLEM_PREFIX}${address}`;
}

function silenceProblem(node: NodeState, entry: PeerListEntry, contact: ConnectivityError): Problem {
  const { view } = node.gossip;
  const peer = { server: describeAddress(view, entry.address), address: entry.address };
  if (contact === "udp_only") return problemOf("peer_udp_only", peer);
  const fields = {
    ...peer,
    last_seen: lastSeenTime(node, lastSeenAtAddress(view, entry)),
    mode: node.config.security.mode,
  };
  return contact === "tcp_only"
    ? problemOf("peer_tcp_only", { ...fields, servers: recentUnlistedSenders(view, node.runtime.clock.mono) })
    : problemOf("peer_unreachable", fields);
}

function lastSeenTime(node: NodeState, seenAt: MonoMs | null): string | null {
  return seenAt === null ? null : formatWallTime(node, seenAt);
}

/** Converts a monotonic time to a wall-clock time in RFC 3339 format. */
export function formatWallTime({ runtime: { clock } }: Pick<NodeState, "runtime">, at: MonoMs): string {
  return rfc3339(Math.round(clock.wall - (clock.mono - at)));
}
