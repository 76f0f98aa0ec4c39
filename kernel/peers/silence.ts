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
 * Each cause is reported as one problem. If all peers show the same fault, we report that this server is isolated
 * (`network`). A peer whose datagrams are dropped because of its cluster key is reported only as `key of ADDRESS`.
 *
 * The IPv4 and IPv6 addresses of one name count as one server, which needs to be seen at only one of them.
 */
import type { About } from "../about.ts";
import { type Contact, contactWords } from "../contact.ts";
import type { Event } from "../event.ts";
import { askPlace, newcomersOf } from "../gossip/second-address.ts";
import { heardThere, isLarge, type ListedAddress, type Silence } from "../gossip/view.ts";
import type { Address, MonoMs } from "../ids.ts";
import { operation } from "../operations.ts";
import { pageOf } from "../page.ts";
import { rfc3339 } from "../rfc3339.ts";
import { unmetServers } from "../shared-name.ts";
import { compareText } from "../text.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";

const TRIES = 3;
const AGAIN_MS = 5_000;
const FIRST_MS = 3_000; // lets servers that start together see each other
/**
 * Probe interval in the first minute for a peer that we have never seen. Its status page may reveal that it uses
 * another address.
 */
const EARLY_MS = 20_000;
/** Probe interval once the problem has been reported to the operator. */
const LATER_MS = 60_000;
/** Maximum number of known peers pinged per round. More would add noticeable load in a cluster of thousands. */
const GREETINGS_MAX = 2;
/** Number of addresses examined per round, on average. A longer peer list is examined only every few rounds. */
const LOOKS_MAX = 500;
/** Number of peers that must show the same fault, with none working, before we blame this server instead. */
const WITNESSES = 2;

/** Pings and probes silent peers, and updates their problems. Called once per gossip round. */
export function lookForSilence(node: NodeState): void {
  const { listed } = node.gossip.view;
  const rounds = Math.ceil(listed.size / LOOKS_MAX);
  if (rounds > 1 && node.gossip.rounds.roundNumber % rounds !== 0) return;
  for (const [address, { until }] of node.connections.failures)
    if (node.now.mono < until) answerLacks(node, address);
  // Filter before sorting, because nearly all peers are healthy and have no probe state.
  const quiet = [...listed.values()]
    .filter((place) => place.probes !== null || !isHeard(node, place))
    .toSorted((a, b) => compareText(a.address, b.address));
  let greetings = GREETINGS_MAX * Math.max(1, rounds);
  let passedOver: string | null = null;
  const servers: ReadonlySet<ListedAddress> = quiet.length === 0 ? new Set() : addressesOfServers(node);
  const unmet = new Set([...servers].flatMap((each) => (serverAt(node, each) === null ? [each.name] : [])));
  // Start with the addresses that the previous round skipped.
  const from = quiet.findIndex(({ address }) => address >= node.membership.pingCursor);
  for (const place of [...quiet.slice(Math.max(0, from)), ...quiet.slice(0, Math.max(0, from))]) {
    const of = isHeard(node, place) ? "tcp" : "udp";
    // Do not probe a server's secondary address, unless it may be the only one at which that server responds.
    const isOver = !servers.has(place) && (serverAt(node, place) !== null || !unmet.has(place.name));
    if (isOver || place.probes?.of !== of) silenceOver(node, place);
    if (isOver || (of === "tcp" && place.probes === null)) continue;
    const isKnown = place.currentPeer !== null;
    if (place.probes === null && isKnown) {
      if (greetings === 0) {
        passedOver ??= place.address;
        continue;
      }
      greetings -= 1;
      place.probes = newSilence("udp", node.now.mono, AGAIN_MS);
      askPlace(node.gossip.view, place, node.now.mono, node.runtime.prng, node.effects);
      continue;
    }
    const silence = (place.probes ??= newSilence("udp", node.now.mono, FIRST_MS));
    tell(node, place, silence, servers.has(place));
    if (node.now.mono >= silence.nextProbeAt && !silence.isInFlight) ask(node, place, silence);
  }
  node.membership.pingCursor = passedOver ?? "";
  tellCauses(node, quiet);
}

function tellCauses(node: NodeState, quiet: readonly ListedAddress[]): void {
  const { membership: peers, problems } = node;
  // Ignore peers whose silence is explained by their cluster key, because they say nothing about the network.
  const isOfKey = (address: Address): boolean => peers.explainedSilences.has(address) && !problems.list.has("network");
  const silences = quiet.flatMap(({ address, probes: silence }) =>
    silence === null || isOfKey(address) ? [] : [silence],
  );
  const own = ownFault(node, silences);
  const before = new Set(peers.explainedSilences);
  peers.explainedSilences.clear();
  for (const place of quiet) {
    const { address, probes: silence } = place;
    if (silence === null || silence.reported === null) continue;
    const about = aboutPeer(address);
    if (silence.reported === own?.explains || problems.list.has(`key of ${address}`)) {
      peers.explainedSilences.add(address);
      problem(node, about, null);
    } else if (before.has(address)) {
      // The earlier explanation no longer applies, so discard the probe results and start again.
      Object.assign(silence, { failures: 0, successes: 0, diagnosis: null, reported: null, nextProbeAt: node.now.mono });
    } else if (!place.isDelisted && !problems.list.has(about))
      problem(node, about, wordsOf(node, place, silence.reported));
  }
  problem(node, "network", own?.what ?? null);
}

/**
 * A fault of this server. Peers with the diagnosis `explains` are not reported; it is null if one peer could be the
 * cause.
 */
type OwnFault = { readonly what: string; readonly explains: Contact | null };

function ownFault(node: NodeState, silences: readonly Silence[]): OwnFault | null {
  const { lastPacketAt: lastHeardAt } = node.gossip.view;
  const heardAt = lastHeardAt ?? node.runtime.startedAt;
  // A large cluster always has a peer that is nearly due for probing, so a report can come soon after our own port is
  // closed.
  const isDeaf = silences.some(
    ({ reported: told, since }) => told !== null && (since > heardAt || !isRecent(node, heardAt)),
  );
  if (isDeaf) {
    if (node.auth.rejected.size > 0) return null; // datagrams rejected for their key prove that the port is open
    const running = silences.filter(({ successes: answered }) => answered > 0);
    return {
      what: wordsOfNobody(node, lastHeardAt),
      explains: running.length < WITNESSES ? null : "tcp_only",
    };
  }
  const closed = silences.filter(
    ({ of, failures: unanswered, since }) => of === "tcp" && unanswered > 0 && since > node.membership.lastPageAt,
  );
  if (closed.length < WITNESSES || closed.every(({ reported: told }) => told === null)) return null;
  const remedy = `open port ${node.config.port} for TCP in both directions, starting with this server's firewall`;
  return {
    what: `other servers are reachable over UDP, but none is reachable over TCP: ${remedy}`,
    explains: "udp_only",
  };
}

/** Returns the identity of the server at an address, or null if none has ever been seen there. */
function serverAt(node: NodeState, place: ListedAddress): string | null {
  if (isOwnPlace(node, place)) return node.config.machine;
  return node.gossip.view.duplicateIds.get(place.address) ?? place.currentPeer?.machine ?? place.lastMachine;
}

/** Returns one address for each other server: where it was last seen or, if it was never seen, where it may be. */
function addressesOfServers(node: NodeState): ReadonlySet<ListedAddress> {
  const met = new Map<string, ListedAddress>();
  const places = [...node.gossip.view.listed.values()].toSorted((a, b) => compareText(a.address, b.address));
  const named = places.map((place) => {
    const server = serverAt(node, place);
    if (server !== null && (place.currentPeer !== null || !met.has(server))) met.set(server, place);
    return { address: place.address, name: place.name, server, place };
  });
  const unmet = Array.from(unmetServers(named), ({ place }) => place);
  return new Set([...met.values(), ...unmet].filter((place) => !isOwnPlace(node, place)));
}

/**
 * Starts TCP probes after a request failed to a peer whose datagrams still arrive. A few other peers are probed too,
 * because their responses show on which side the port is closed.
 */
export function answerLacks(node: NodeState, address: Address): void {
  const { listed } = node.gossip.view;
  const isSound = (each: ListedAddress): boolean =>
    each.currentPeer !== null && each.probes === null && isHeard(node, each);
  const place = listed.get(address);
  if (place === undefined || !isSound(place)) return;
  const others = [...listed.values()]
    .filter((each) => each !== place && isSound(each))
    .toSorted((a, b) => compareText(a.address, b.address));
  for (const each of [place, ...others.slice(0, WITNESSES)])
    each.probes = newSilence("tcp", node.now.mono, AGAIN_MS);
}

/** A listed address has answered over TCP. Probes that failed before no longer indicate a closed port: it may have been down. */
export function pageCame(node: NodeState, address: Address): void {
  const place = node.gossip.view.listed.get(address);
  if (place === undefined || isOwnPlace(node, place)) return;
  node.membership.lastPageAt = node.now.mono;
  if (place.probes?.of === "tcp" && place.probes.reported === null)
    Object.assign(place.probes, { failures: 0, diagnosis: null });
}

function newSilence(of: Silence["of"], now: MonoMs, wait: number): Silence {
  const askAt = (now + wait) as MonoMs;
  const nothing = { failures: 0, successes: 0, isInFlight: false, failedAt: now, diagnosis: null, reported: null };
  return { of, since: now, nextProbeAt: askAt, ...nothing };
}

export function isOwnPlace({ gossip, membership: peers, config }: NodeState, place: ListedAddress): boolean {
  const { address, lastMachine, name } = place;
  if (gossip.view.duplicateIds.has(address)) return false;
  if (gossip.view.loggedOwnAddresses.has(address) || peers.ownAddresses.has(address) || lastMachine === config.machine)
    return true;
  // Fall back on the host name, because a server behind NAT may be unable to reach its own address.
  return lastMachine === null && name === config.hostname;
}

function isRecent({ config, now }: NodeState, at: MonoMs): boolean {
  return now.mono - at < config.limits.silentAfterMs;
}

function isHeard(node: NodeState, place: ListedAddress): boolean {
  const heardAt = heardThere(node.gossip.view, place);
  return heardAt !== null && isRecent(node, heardAt);
}

function silenceOver(node: NodeState, place: ListedAddress): void {
  if (place.probes === null) return;
  if (place.probes.reported !== null) problem(node, aboutPeer(place.address), null);
  place.probes = null;
}

function tell(node: NodeState, place: ListedAddress, silence: Silence, isServer: boolean): void {
  // A server that has just died still counts as seen. Only a packet after the failed probe proves that just TCP is
  // blocked.
  const isSure = silence.of === "udp" || (place.lastSeenAt ?? 0) > silence.failedAt;
  const what = isServer ? (isSure ? silence.diagnosis : silence.reported) : null;
  if (what === silence.reported) return;
  silence.reported = what;
  problem(node, aboutPeer(place.address), null); // the new diagnosis is reported at the end of the round
}

function ask(node: NodeState, place: ListedAddress, silence: Silence): void {
  if (node.membership.probesInFlight >= node.config.limits.silentAsksMax) return;
  node.membership.probesInFlight += 1;
  silence.isInFlight = true;
  const isEarly = heardThere(node.gossip.view, place) === null && isRecent(node, silence.since);
  const again = silence.reported !== null ? LATER_MS : isEarly ? EARLY_MS : AGAIN_MS;
  silence.nextProbeAt = (node.now.mono + again) as MonoMs;
  const { address } = place;
  // Also ping the peer over UDP: if only its TCP responses arrive, datagrams are being lost. When we are diagnosing TCP
  // in a small cluster, the regular gossip of the next round serves the same purpose.
  const isGreeted = place.currentPeer !== null && (silence.of === "udp" || isLarge(node.gossip.view));
  if (isGreeted) askPlace(node.gossip.view, place, node.now.mono, node.runtime.prng, node.effects);
  node.effects.push({
    kind: "http_get",
    op: operation(node.runtime.operations, { kind: "silent", address }),
    address,
    // Prefer a short page, which shows that the port is open even if large packets are being lost.
    path: silence.of === "tcp" && place.currentPeer?.features != null ? "/livez" : "/status/",
  });
}

export function readSilent(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.membership.probesInFlight -= 1;
  const place = node.gossip.view.listed.get(address);
  const silence = place?.probes ?? null;
  if (place === undefined || silence === null) return;
  silence.isInFlight = false;
  const isAnswered = silence.of === "tcp" ? body !== null : pageOf(body) !== null;
  if (isAnswered && silence.of === "tcp") return silenceOver(node, place);
  silence.failures = isAnswered ? 0 : silence.failures + 1;
  silence.successes = isAnswered ? silence.successes + 1 : 0;
  if (!isAnswered) silence.failedAt = node.now.mono;
  if (heardThere(node.gossip.view, place) === null && isRecent(node, silence.since)) return;
  if (silence.failures >= TRIES) silence.diagnosis = silence.of === "tcp" ? "udp_only" : "unreachable";
  else if (silence.successes >= TRIES) silence.diagnosis = "tcp_only";
}

/** Handles a new peer list: clears the problems of removed addresses, and reports names that did not resolve. */
export function namesTold(
  node: NodeState,
  { peers, troubles = [] }: Extract<Event, { kind: "peers_resolved" }>,
): void {
  const { peersMax } = node.config.limits;
  const names = new Map<string, string>(troubles.map(({ name, what }) => [name, what]));
  if (peers.length > peersMax)
    names.set(
      "list",
      `the names in peers.txt resolve to ${peers.length} addresses, but only ${peersMax} are used: remove some entries`,
    );
  for (const about of node.problems.list.keys()) {
    if (!about.startsWith(PEER)) continue;
    const name = about.slice(PEER.length);
    const place = node.gossip.view.listed.get(name as Address);
    if (!names.has(name) && (place === undefined || place.isDelisted)) problem(node, about, null);
  }
  for (const [name, what] of names) problem(node, `${PEER}${name}`, `${name}: ${what}`);
}
const PEER = "peer ";

function aboutPeer(address: Address): About {
  return `${PEER}${address}`;
}

function wordsOf(node: NodeState, place: ListedAddress, contact: Contact): string {
  const { address, name } = place;
  const who = address.startsWith(name) ? address : `${name} (${address})`;
  const heardAt = heardThere(node.gossip.view, place);
  const heard =
    heardAt === null ? "not seen since this server started" : `last seen ${wallTime(node, heardAt)}`;
  const words = `${who} ${contactWords(contact, address, contact === "udp_only" ? "" : heard)}`;
  if (contact === "udp_only") return words;
  const key =
    node.config.security.mode === "closed" ? ", and that both servers have the same cluster.key" : "";
  const newcomers = contact === "tcp_only" ? newcomersOf(node.gossip.view, node.runtime.clock.mono) : [];
  const others = `; this server is dropping datagrams from ${newcomers.join(", ")}: if that is the peer's address, add it to peers.txt`;
  return `${words}${key}${newcomers.length === 0 ? "" : others}`;
}

function wordsOfNobody(node: NodeState, heardAt: MonoMs | null): string {
  const since = heardAt === null ? "since start-up" : `since ${wallTime(node, heardAt)}`;
  const { port } = node.config;
  return `no UDP traffic has arrived from any other server ${since}: check that UDP port ${port} on this server is open in both directions, and that the other servers list it in their peers.txt`;
}

/**
 * Returns the sorted peers that were never seen, or that have been reported as a problem because their gossip stopped.
 */
export function silentPlaces(node: NodeState): readonly ListedAddress[] {
  return [...addressesOfServers(node)]
    .filter(
      (place) =>
        heardThere(node.gossip.view, place) === null ||
        (place.probes?.of === "udp" && place.probes.reported !== null),
    )
    .toSorted((a, b) => compareText(a.address, b.address));
}

/** Converts a monotonic time to a wall-clock time in RFC 3339 format. */
export function wallTime({ runtime: { clock } }: Pick<NodeState, "runtime">, at: MonoMs): string {
  return rfc3339(Math.round(clock.wall - (clock.mono - at)));
}
