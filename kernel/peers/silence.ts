/**
 * Listed servers that are not heard. In a large cluster a peer speaks to each of the others seldom: so one that was silent
 * for a minute is greeted, which every server answers, and only then asked over TCP.
 *
 *   heard -> silent for a minute -> greeted -> asked for its status page -> three times no answer: it is down
 *     ^                                              `-> three answers, and no datagram: UDP does not come through
 *     `- by any packet
 *
 *   heard -> does not answer over TCP -> asked for its status page -> three times no answer, and packets come: TCP is closed
 *
 * One cause is one problem. If the same is wrong with all servers, this one is cut off (`network`), and a server whose datagrams are
 * dropped for their key has `key of ADDRESS` alone.
 *
 * An IPv4 and an IPv6 address of one name are one server, which is heard at one of them.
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
const FIRST_MS = 3_000; // servers that start together hear each other by then
/** A server that was never heard may have another address, which its page tells: so it is asked before a minute has passed. */
const EARLY_MS = 20_000;
/** Once the operator knows. */
const LATER_MS = 60_000;
/** Known peers that are greeted in a round: more would be felt in a cluster of thousands, which takes longer. */
const GREETINGS_MAX = 2;
/** Addresses that are looked at in a round; of more each has its turn in another one. */
const LOOKS_MAX = 500;
/** So many servers with the same fault, and none without it, point to this one. */
const WITNESSES = 2;

/** Once a round. */
export function lookForSilence(node: NodeState): void {
  const { listed } = node.gossip.view;
  const rounds = Math.ceil(listed.size / LOOKS_MAX);
  if (rounds > 1 && node.gossip.rounds.turn % rounds !== 0) return;
  for (const [address, { until }] of node.links.failures)
    if (node.now.mono < until) answerLacks(node, address);
  // Nearly all are heard, and nothing was ever asked of them.
  const quiet = [...listed.values()]
    .filter((place) => place.silence !== null || !isHeard(node, place))
    .toSorted((a, b) => compareText(a.address, b.address));
  let greetings = GREETINGS_MAX * Math.max(1, rounds);
  let passedOver: string | null = null;
  const servers: ReadonlySet<ListedAddress> = quiet.length === 0 ? new Set() : addressesOfServers(node);
  const unmet = new Set([...servers].flatMap((each) => (serverAt(node, each) === null ? [each.name] : [])));
  // Addresses that the last round passed over come first.
  const from = quiet.findIndex(({ address }) => address >= node.peers.silentFrom);
  for (const place of [...quiet.slice(Math.max(0, from)), ...quiet.slice(0, Math.max(0, from))]) {
    const of = isHeard(node, place) ? "tcp" : "udp";
    // Nothing is asked of a second address, but where that may be the only one at which a server answers.
    const isOver = !servers.has(place) && (serverAt(node, place) !== null || !unmet.has(place.name));
    if (isOver || place.silence?.of !== of) silenceOver(node, place);
    if (isOver || (of === "tcp" && place.silence === null)) continue;
    const isKnown = place.occupant !== null;
    if (place.silence === null && isKnown) {
      if (greetings === 0) {
        passedOver ??= place.address;
        continue;
      }
      greetings -= 1;
      place.silence = newSilence("udp", node.now.mono, AGAIN_MS);
      askPlace(node.gossip.view, place, node.now.mono, node.life.prng, node.out);
      continue;
    }
    const silence = (place.silence ??= newSilence("udp", node.now.mono, FIRST_MS));
    tell(node, place, silence, servers.has(place));
    if (node.now.mono >= silence.askAt && !silence.isAsked) ask(node, place, silence);
  }
  node.peers.silentFrom = passedOver ?? "";
  tellCauses(node, quiet);
}

function tellCauses(node: NodeState, quiet: readonly ListedAddress[]): void {
  const { peers, problems } = node;
  // A server that was excused for its key says nothing of the network.
  const isOfKey = (address: Address): boolean => peers.excused.has(address) && !problems.list.has("network");
  const silences = quiet.flatMap(({ address, silence }) =>
    silence === null || isOfKey(address) ? [] : [silence],
  );
  const own = ownFault(node, silences);
  const before = new Set(peers.excused);
  peers.excused.clear();
  for (const place of quiet) {
    const { address, silence } = place;
    if (silence === null || silence.told === null) continue;
    const about = aboutPeer(address);
    if (silence.told === own?.explains || problems.list.has(`key of ${address}`)) {
      peers.excused.add(address);
      problem(node, about, null);
    } else if (before.has(address)) {
      // The answers so far have shown a cause that is over.
      Object.assign(silence, { unanswered: 0, answered: 0, found: null, told: null, askAt: node.now.mono });
    } else if (!place.isLeft && !problems.list.has(about))
      problem(node, about, wordsOf(node, place, silence.told));
  }
  problem(node, "network", own?.what ?? null);
}

/** `explains`: servers with this finding are not to blame. Null where a single other server may be the cause as well. */
type OwnFault = { readonly what: string; readonly explains: Contact | null };

function ownFault(node: NodeState, silences: readonly Silence[]): OwnFault | null {
  const { lastHeardAt } = node.gossip.view;
  const heardAt = lastHeardAt ?? node.life.startedAt;
  // In a large cluster some server has always been silent for a minute: its questions begin as soon as the port is closed.
  const isDeaf = silences.some(
    ({ told, since }) => told !== null && (since > heardAt || !isRecent(node, heardAt)),
  );
  if (isDeaf) {
    if (node.trust.doubted.size > 0) return null; // datagrams that are dropped for their key have passed the firewall
    const running = silences.filter(({ answered }) => answered > 0);
    return {
      what: wordsOfNobody(node, lastHeardAt),
      explains: running.length < WITNESSES ? null : "tcp_only",
    };
  }
  const closed = silences.filter(
    ({ of, unanswered, since }) => of === "tcp" && unanswered > 0 && since > node.peers.pageAt,
  );
  if (closed.length < WITNESSES || closed.every(({ told }) => told === null)) return null;
  const remedy = `open port ${node.config.port} for TCP in both directions, starting with this server's firewall`;
  return {
    what: `other servers are reachable over UDP, but none is reachable over TCP: ${remedy}`,
    explains: "udp_only",
  };
}

/** What tells the server at an address from others; null: none was ever met there. */
function serverAt(node: NodeState, place: ListedAddress): string | null {
  if (isOwnPlace(node, place)) return node.config.machine;
  return node.gossip.view.twins.get(place.address) ?? place.occupant?.machine ?? place.lastMachine;
}

/** One address of each other server: where it was heard last, or at which one may be that was never met. */
function addressesOfServers(node: NodeState): ReadonlySet<ListedAddress> {
  const met = new Map<string, ListedAddress>();
  const places = [...node.gossip.view.listed.values()].toSorted((a, b) => compareText(a.address, b.address));
  const named = places.map((place) => {
    const server = serverAt(node, place);
    if (server !== null && (place.occupant !== null || !met.has(server))) met.set(server, place);
    return { address: place.address, name: place.name, server, place };
  });
  const unmet = Array.from(unmetServers(named), ({ place }) => place);
  return new Set([...met.values(), ...unmet].filter((place) => !isOwnPlace(node, place)));
}

/**
 * A listed address did not answer over TCP. When its datagrams come, that is asked again until it is certain. A few other servers
 * are asked too: their answers show on which side the port is closed.
 */
export function answerLacks(node: NodeState, address: Address): void {
  const { listed } = node.gossip.view;
  const isSound = (each: ListedAddress): boolean =>
    each.occupant !== null && each.silence === null && isHeard(node, each);
  const place = listed.get(address);
  if (place === undefined || !isSound(place)) return;
  const others = [...listed.values()]
    .filter((each) => each !== place && isSound(each))
    .toSorted((a, b) => compareText(a.address, b.address));
  for (const each of [place, ...others.slice(0, WITNESSES)])
    each.silence = newSilence("tcp", node.now.mono, AGAIN_MS);
}

/** A listed address has answered over TCP. Probes that failed before no longer indicate a closed port: it may have been down. */
export function pageCame(node: NodeState, address: Address): void {
  const place = node.gossip.view.listed.get(address);
  if (place === undefined || isOwnPlace(node, place)) return;
  node.peers.pageAt = node.now.mono;
  if (place.silence?.of === "tcp" && place.silence.told === null)
    Object.assign(place.silence, { unanswered: 0, found: null });
}

function newSilence(of: Silence["of"], now: MonoMs, wait: number): Silence {
  const askAt = (now + wait) as MonoMs;
  const nothing = { unanswered: 0, answered: 0, isAsked: false, failedAt: now, found: null, told: null };
  return { of, since: now, askAt, ...nothing };
}

export function isOwnPlace({ gossip, peers, config }: NodeState, place: ListedAddress): boolean {
  const { address, lastMachine, name } = place;
  if (gossip.view.twins.has(address)) return false;
  if (gossip.view.selfTold.has(address) || peers.ownAddresses.has(address) || lastMachine === config.machine)
    return true;
  // Behind a translation of addresses a server may not reach itself.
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
  if (place.silence === null) return;
  if (place.silence.told !== null) problem(node, aboutPeer(place.address), null);
  place.silence = null;
}

function tell(node: NodeState, place: ListedAddress, silence: Silence, isServer: boolean): void {
  // A server that has died is still heard for a while: of a closed port speaks only a packet that came after the question.
  const isSure = silence.of === "udp" || (place.heardAt ?? 0) > silence.failedAt;
  const what = isServer ? (isSure ? silence.found : silence.told) : null;
  if (what === silence.told) return;
  silence.told = what;
  problem(node, aboutPeer(place.address), null); // the end of the round tells the new finding
}

function ask(node: NodeState, place: ListedAddress, silence: Silence): void {
  if (node.peers.silentAsks >= node.config.limits.silentAsksMax) return;
  node.peers.silentAsks += 1;
  silence.isAsked = true;
  const isEarly = heardThere(node.gossip.view, place) === null && isRecent(node, silence.since);
  const again = silence.told !== null ? LATER_MS : isEarly ? EARLY_MS : AGAIN_MS;
  silence.askAt = (node.now.mono + again) as MonoMs;
  const { address } = place;
  // A server that hears this datagram answers it: if only its answers over TCP come, datagrams are lost.
  // Of a closed port in a small cluster the next round speaks as well.
  const isGreeted = place.occupant !== null && (silence.of === "udp" || isLarge(node.gossip.view));
  if (isGreeted) askPlace(node.gossip.view, place, node.now.mono, node.life.prng, node.out);
  node.out.push({
    kind: "http_get",
    op: operation(node.life.operations, { kind: "silent", address }),
    address,
    // Where large packets are lost, a short page shows that the port is open.
    path: silence.of === "tcp" && place.occupant?.features != null ? "/livez" : "/status/",
  });
}

export function readSilent(node: NodeState, address: Address, body: Uint8Array | null): void {
  node.peers.silentAsks -= 1;
  const place = node.gossip.view.listed.get(address);
  const silence = place?.silence ?? null;
  if (place === undefined || silence === null) return;
  silence.isAsked = false;
  const isAnswered = silence.of === "tcp" ? body !== null : pageOf(body) !== null;
  if (isAnswered && silence.of === "tcp") return silenceOver(node, place);
  silence.unanswered = isAnswered ? 0 : silence.unanswered + 1;
  silence.answered = isAnswered ? silence.answered + 1 : 0;
  if (!isAnswered) silence.failedAt = node.now.mono;
  if (heardThere(node.gossip.view, place) === null && isRecent(node, silence.since)) return;
  if (silence.unanswered >= TRIES) silence.found = silence.of === "tcp" ? "udp_only" : "unreachable";
  else if (silence.answered >= TRIES) silence.found = "tcp_only";
}

/** The list has changed: problems of addresses that it names no more end, and names without an address become problems. */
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
    if (!names.has(name) && (place === undefined || place.isLeft)) problem(node, about, null);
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
  const newcomers = contact === "tcp_only" ? newcomersOf(node.gossip.view, node.life.clock.mono) : [];
  const others = `; this server is dropping datagrams from ${newcomers.join(", ")}: if that is the peer's address, add it to peers.txt`;
  return `${words}${key}${newcomers.length === 0 ? "" : others}`;
}

function wordsOfNobody(node: NodeState, heardAt: MonoMs | null): string {
  const since = heardAt === null ? "since start-up" : `since ${wallTime(node, heardAt)}`;
  const { port } = node.config;
  return `no UDP traffic has arrived from any other server ${since}: check that UDP port ${port} on this server is open in both directions, and that the other servers list it in their peers.txt`;
}

/** Silent addresses of the list, sorted: never heard, or not for a while and without an answer. */
export function silentPlaces(node: NodeState): readonly ListedAddress[] {
  return [...addressesOfServers(node)]
    .filter(
      (place) =>
        heardThere(node.gossip.view, place) === null ||
        (place.silence?.of === "udp" && place.silence.told !== null),
    )
    .toSorted((a, b) => compareText(a.address, b.address));
}

/** RFC 3339 of a moment of the other clock. */
export function wallTime({ life: { clock } }: Pick<NodeState, "life">, at: MonoMs): string {
  return rfc3339(Math.round(clock.wall - (clock.mono - at)));
}
