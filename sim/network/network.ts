/**
 * The network between hosts: which hosts reach each other, how long it takes, and what gets lost. Datagrams are lost, doubled,
 * late and overtaken; connections (`links.ts`) are slow, refused, cut or half open.
 *
 * A host is a station with an address. Its machine is
 *   off     power is cut: nothing answers
 *   closed  the machine runs and our process does not: connections are refused, resets are sent
 *   up      our process hears
 *   paused  the process stands still: the system takes datagrams and frames for it, and nothing answers
 */
import type { Pages } from "../../adapters/port.ts";
import { assert } from "../../kernel/assert.ts";
import type { CloseReason, ConnSide } from "../../kernel/event.ts";
import type { Address, ConnId, UnixMs } from "../../kernel/ids.ts";
import { below, chance, type Prng } from "../../kernel/prng.ts";
import type { ResponseInfo } from "../../kernel/relay.ts";
import { OPEN, type Proof, type Seal, SEAL_BYTES } from "../../kernel/security.ts";
import type { Draws, Row } from "../world/draw.ts";
import { createLane, type Lane, receive, transmit } from "./lane.ts";
import { type HttpAction, relayPages } from "./relay.ts";
import { opens, proofsOf, type Sealed, sealedBy, type Secrets } from "./secrets.ts";
import { MILLISECOND, SECOND, type Timeline } from "../world/timeline.ts";
import { createTurns, type Turns } from "../world/turns.ts";

type PageCallback = Parameters<Pages["get"]>[2];
type PageListener = (server: Station, path: string, body: Uint8Array) => void;

export type StationState = "off" | "closed" | "up" | "paused";

/** What a process hears. Called only while the station is up or paused; a paused process hears later. */
export type Ear = {
  datagram(from: Address, bytes: Uint8Array, seal?: Seal): void;
  /** A sealed datagram has come that its keys do not open. */
  unopened?(from: Address): void;
  /** `offer`: the features that the other side speaks, as its header says them. `proof`: what it has proved. */
  opened(conn: ConnId, address: Address, side: ConnSide, offer: string | undefined, proof?: Proof): void;
  frame(conn: ConnId, bytes: Uint8Array): void;
  closed(conn: ConnId, why: CloseReason): void;
  /** A part of a long frame has come: clients are told. */
  arriving?(conn: ConnId): void;
  /** `proof`: what the client or server that asks has proved, as a closed cluster wants it. */
  page(path: string, proof?: Proof): Uint8Array | null;
  /** The same with status codes and relaying; undefined for a process that only has pages. */
  http?(path: string, proof?: Proof): HttpAction | undefined;
  /** What its wall clock shows. */
  wall(): UnixMs;
};

export type Station = {
  readonly name: string;
  readonly address: Address;
  /** From where its datagrams come: another address of the same machine, where it has several. */
  speaksFrom: Address;
  /** False for a client: no host can connect to it. */
  readonly listens: boolean;
  readonly ear: Ear;
  state: StationState;
  readonly up: Lane;
  readonly down: Lane;
  readonly turns: Turns;
  /** Local ports given to outgoing connections. */
  ports: number;
  accepted: number;
  /** Counts the processes that ended here. */
  lives: number;
  /** The features that its process speaks, as its header says them; empty: it sends none. */
  offer: string;
  readonly secrets: Secrets;
  /** Until when its process reads no connection. */
  readsAt: number;
  /** Counts stations from 0. */
  readonly index: number;
  /** What is drawn for its traffic to others, by their index. */
  readonly datagrams: Row;
  readonly frames: Row;
  /** Some rule names it. */
  ruled: boolean;
  /** Its traffic to others, by their index, where a rule names one of both; a gap where it was not looked at. */
  readonly pairs: (Pair | undefined)[];
};

/** The traffic from one host to another under the rules of both. */
type Pair = {
  rule: Rule;
  /** How many rules there were then. */
  rulesSeen: number;
};

/** N of `outOf`. */
export type Share = { readonly hits: number; readonly outOf: number };

/** How one host's traffic reaches another. Times in microseconds. */
export type Rule = {
  readonly loss: Share;
  /** For so long after the first loss everything between the two is lost. */
  readonly burst: number;
  readonly dup: Share;
  /** Frames in which one bit is another one: what the checksums below let through. */
  readonly flip: Share;
  /** Datagrams in which one bit is another one. */
  readonly corrupt: Share;
  /** Datagrams of more bytes vanish without an error. */
  readonly mtu: number;
  /** How late the second copy may be, at most. */
  readonly late: number;
  readonly delayMin: number;
  readonly delayMax: number;
  /** What takes up to `long` more. */
  readonly tail: Share;
  readonly long: number;
};

export const CALM: Rule = {
  loss: { hits: 0, outOf: 1 },
  burst: 0,
  dup: { hits: 0, outOf: 1 },
  flip: { hits: 0, outOf: 1 },
  corrupt: { hits: 0, outOf: 1 },
  mtu: 65_535,
  late: 50 * MILLISECOND,
  delayMin: 200,
  delayMax: 2 * MILLISECOND,
  tail: { hits: 0, outOf: 1 },
  long: 2 * SECOND,
};

export const DATAGRAM_BYTES_MAX = 65_507;
const HEADER_BYTES = 42; // Ethernet, IP and UDP around a datagram
const OLD = 60 * SECOND; // a second copy that comes so late is one of another time
const SEND_QUEUE_MICROS = 200 * MILLISECOND; // a line's queue: what would wait longer is dropped

/** A datagram as another computer on the way sees it. */
export type Letter = {
  readonly from: Address;
  readonly to: Station;
  readonly bytes: Uint8Array;
  readonly sealed: Sealed | undefined;
};

/** What became of something that was sent, other than that it arrived. */
export type Mishap = {
  readonly kind:
    | "cut"
    | "off"
    | "loss"
    | "burst"
    | "tail"
    | "dup"
    | "dup_old"
    | "corrupt"
    | "mtu"
    | "queue"
    | "flip"
    | "held"
    | "silent"
    | "retransmit";
  readonly what: "datagram" | "frame";
  readonly from: Station;
  readonly to: Station;
  readonly bytes: Uint8Array;
};

export type NetworkCounts = {
  sent: number;
  delivered: number;
  lost: number;
  doubled: number;
  tooLong: number;
  dropped: number;
  bytes: number;
};

/** What may be cut between two hosts; `large`: what a connection cannot carry in one small packet, and all that is sent behind it. */
export const TRAFFIC = ["datagrams", "connections", "large"] as const;
export type Traffic = (typeof TRAFFIC)[number];
/** Of a packet that passes everywhere. */
export const SMALL_BYTES = 1_200;

/** Names of hosts; `*` is every host. */
export type Ways = readonly (readonly [from: string, to: string])[];

export type Network = {
  readonly timeline: Timeline;
  readonly draws: Draws;
  attach(name: string, address: Address, listens: boolean, ear: Ear): Station;
  stationAt(address: Address): Station | undefined;
  /** It is reached at this address, too. */
  addAddress(station: Station, address: Address): void;
  /** How many stations there are. */
  size(): number;
  setState(station: Station, state: StationState): void;
  send(from: Station, to: Address, bytes: Uint8Array, sealed?: boolean): void;
  /** Another computer sends a datagram with a made-up sender. */
  forge(letter: Letter): void;
  /** Told of each datagram that is sent, until it returns false. */
  tap(heard: (letter: Letter) => boolean): void;
  resolve(station: Station, name: string, done: (addresses: readonly Address[]) => void): void;
  /** What a name means from now on; a host's own name means its address. */
  setName(name: string, addresses: readonly Address[]): void;
  getPage(station: Station, address: Address, path: string, done: PageCallback, tls?: boolean): void;
  /** `served` is called whenever a server responds to a request with a page. */
  onPage(served: PageListener): void;
  /** Nothing travels these ways until they are healed, or nothing of this kind. Returns how many were open before. */
  cut(ways: Ways, only?: Traffic): number;
  /** Returns how many were cut. */
  heal(ways: Ways): number;
  /** Without a kind: what is needed to open a connection. */
  reaches(a: Station, b: Station, what?: Traffic): boolean;
  /** Later rules go before earlier ones, field by field. `*` is every host. */
  addRule(from: string, to: string, rule: Partial<Rule>): void;
  ruleOf(from: Station, to: Station): Rule;
  delay(rule: Rule, stream: Prng): number;
  /** Told of a station after its state, or the stations that it reaches, have changed; with null of all of them. */
  onChange(heard: (station: Station | null) => void): void;
  /** Told of each fault as it hits. */
  onMishap(heard: (mishap: Mishap) => void): void;
  mishap(mishap: Mishap): void;
  readonly counts: NetworkCounts;
};

/** `turn`: so often each computer looks what has come, in microseconds; 0: all the time. */
export function createNetwork(timeline: Timeline, draws: Draws, turn: number): Network {
  const byAddress = new Map<Address, Station>();
  const byName = new Map<string, Station>();
  const names = new Map<string, readonly Address[]>();
  /** By what is cut, the hosts that each host does not reach. */
  const cuts = new Map<Traffic | "all", Map<string, Set<string>>>();
  const rules: { readonly from: string; readonly to: string; readonly rule: Partial<Rule> }[] = [];
  /** Between hosts that no rule names. */
  let common = CALM;
  /** When a burst of losses from one host to another ends. */
  const bursts = new Map<string, number>();
  const listeners: ((station: Station | null) => void)[] = [];
  const watchers: ((mishap: Mishap) => void)[] = [];
  let taps: ((letter: Letter) => boolean)[] = [];
  const counts = { sent: 0, delivered: 0, lost: 0, doubled: 0, tooLong: 0, dropped: 0, bytes: 0 };

  const pageListeners: PageListener[] = [];

  function changed(station: Station | null): void {
    for (const heard of listeners) heard(station);
  }

  /** Of a way between one host and all others only that host's connections are looked at. */
  function cutsChanged(ways: Ways): void {
    const ends = new Set<Station | null>();
    for (const [a, b] of ways) ends.add(byName.get(a) ?? byName.get(b) ?? null);
    if (ends.has(null)) return changed(null);
    for (const end of ends) changed(end);
  }

  function mishap(each: Mishap): void {
    for (const heard of watchers) heard(each);
  }

  function reaches(a: Station, b: Station, what: Traffic = "connections"): boolean {
    if (a === b || cuts.size === 0) return true;
    if (isCut(a.name, b.name, "all") || isCut(a.name, b.name, what)) return false;
    return what !== "large" || !isCut(a.name, b.name, "connections");
  }

  function ruleOf(from: Station, to: Station): Rule {
    if (!from.ruled && !to.ruled) return common;
    const pair = from.pairs[to.index];
    if (pair?.rulesSeen === rules.length) return pair.rule;
    const rule = findRule(from.name, to.name);
    from.pairs[to.index] = { rule, rulesSeen: rules.length };
    return rule;
  }

  /** `*`: a host that no rule names. */
  function findRule(from: string, to: string): Rule {
    let found = CALM;
    for (const each of rules) {
      if (matches(each.from, from) && matches(each.to, to)) found = { ...found, ...each.rule };
    }
    return found;
  }

  function isCut(from: string, to: string, what: Traffic | "all"): boolean {
    const [own, all] = [cuts.get(what)?.get(from), cuts.get(what)?.get("*")];
    return own?.has(to) === true || own?.has("*") === true || all?.has(to) === true || all?.has("*") === true;
  }

  function delay(rule: Rule, stream: Prng): number {
    return rule.delayMin + below(stream, rule.delayMax - rule.delayMin + 1);
  }

  /** A loss outside a burst begins one. */
  function isInBurst(from: Station, to: Station, length: number, lost: boolean): boolean {
    const way = `${from.name} ${to.name}`;
    if (timeline.now() < (bursts.get(way) ?? 0)) return true;
    if (lost) bursts.set(way, timeline.now() + length);
    return false;
  }

  function arrive(from: Station, to: Station, bytes: Uint8Array, sealed: Sealed | undefined): void {
    const reached = reaches(from, to, "datagrams");
    if (!reached || (to.state !== "up" && to.state !== "paused")) {
      mishap({ kind: reached ? "off" : "cut", what: "datagram", from, to, bytes });
      counts.dropped += 1;
      return;
    }
    const taken = receive(to.down, from.up, timeline.now(), bytes.length + HEADER_BYTES);
    const letter: Letter = { from: from.speaksFrom, to, bytes, sealed };
    if (taken === timeline.now()) hear(letter);
    else timeline.at(taken, () => hear({ ...letter, from: from.speaksFrom }));
  }

  function hear({ from, to, bytes, sealed }: Letter): void {
    if (to.state !== "up" && to.state !== "paused") return;
    counts.delivered += 1;
    if (sealed === undefined) to.ear.datagram(from, bytes);
    else if (opens(to.secrets, sealed)) to.ear.datagram(from, bytes, sealed.seal);
    else to.ear.unopened?.(from);
  }

  /** @param isAnonymous  a relay requests the page over plain HTTP, and does not switch to TLS */
  function getPage(
    station: Station,
    address: Address,
    path: string,
    done: PageCallback,
    tls = false,
    isAnonymous = false,
  ): void {
    const target = byAddress.get(address);
    const stream = draws.next("page", station.name, target?.name ?? address);
    const timeOut = (): void => timeline.after(3 * SECOND, () => done(null, undefined, { timedOut: true }));
    if (target === undefined) return timeOut();
    const out = delay(ruleOf(station, target), stream);
    const back = delay(ruleOf(target, station), stream);
    const respond = (body: Uint8Array | null, info: ResponseInfo): void => {
      const date = (Math.floor(target.ear.wall() / 1000) * 1000) as UnixMs; // HTTP has whole seconds
      if (body !== null && body.length > SMALL_BYTES && !reaches(target, station, "large")) return timeOut();
      timeline.after(back, () =>
        body === null ? done(null, undefined, info) : done(body.slice(), date, info),
      );
    };
    timeline.after(out, () => {
      const met = reaches(station, target) && reaches(target, station);
      if (!met || target.state === "off" || target.state === "paused") return timeOut();
      const proofs = proofsOf(station.secrets, target.secrets, tls, !station.listens);
      if (proofs === null || target.state !== "up" || !target.listens) return respond(null, {});
      if (isAnonymous && target.secrets.security.mode === "closed") return respond(null, { status: 426 });
      const action = target.ear.http?.(path, proofs.ofDialler);
      if (action === undefined) return respond(target.ear.page(path, proofs.ofDialler), {});
      if (action.kind === "respond") {
        const { kind: _, body, ...info } = action;
        if (body !== null) for (const served of pageListeners) served(target, path, body);
        return respond(body, info);
      }
      const { plan } = action;
      const { lives } = target;
      relayPages(
        timeline,
        plan,
        plan.address === "self" ? target.address : plan.address,
        (to, page, got) => getPage(target, to, page, got, plan.isDelegated, !plan.isDelegated),
        (body) =>
          target.lives === lives && target.state === "up" ? respond(body, { status: 200 }) : timeOut(),
      );
    });
  }

  return {
    timeline,
    draws,
    counts,
    attach(name, address, listens, ear) {
      assert(!byAddress.has(address), "an address belongs to one host");
      const station: Station = {
        name,
        address,
        speaksFrom: address,
        listens,
        ear,
        state: "closed",
        up: createLane(),
        down: createLane(),
        turns: createTurns(timeline, turn),
        ports: 0,
        accepted: 0,
        lives: 0,
        offer: "",
        secrets: { security: OPEN, user: [], run: name, count: 0 },
        readsAt: 0,
        index: byName.size,
        datagrams: draws.row("datagram", name),
        frames: draws.row("frame", name),
        ruled: rules.some((rule) => rule.from === name || rule.to === name),
        pairs: [],
      };
      byAddress.set(address, station);
      byName.set(name, station);
      if (!names.has(name)) names.set(name, [address]);
      return station;
    },
    stationAt: (address) => byAddress.get(address),
    addAddress: (station, address) => void byAddress.set(address, station),
    size: () => byName.size,
    setState(station, state) {
      station.state = state;
      changed(station);
    },
    forge: hear,
    tap: (heard) => void taps.push(heard),
    send(from, to, bytes, isSealed = false) {
      if (bytes.length > DATAGRAM_BYTES_MAX) {
        counts.tooLong += 1; // EMSGSIZE: counted by the sender, as adapters/net/udp.ts does
        return;
      }
      counts.sent += 1;
      const origin = { host: from.name, address: from.speaksFrom, to, at: timeline.now() };
      const sealed = isSealed ? sealedBy(from.secrets, origin) : undefined;
      const length = bytes.length + (sealed === undefined ? 0 : SEAL_BYTES);
      counts.bytes += length;
      const target = byAddress.get(to);
      if (target === undefined) {
        counts.dropped += 1;
        return;
      }
      if (taps.length > 0) {
        const letter = { from: from.speaksFrom, to: target, bytes, sealed };
        taps = taps.filter((heard) => heard(letter));
      }
      const stream = from.datagrams.next(target.index, target.name);
      const say = (kind: Mishap["kind"]): void => mishap({ kind, what: "datagram", from, to: target, bytes });
      if (!reaches(from, target, "datagrams")) {
        say("cut");
        counts.dropped += 1;
        return;
      }
      // Each draw is made whatever the rule says: changing one chance leaves the others as they were.
      const rule = ruleOf(from, target);
      const lost = chance(stream, rule.loss.hits, rule.loss.outOf);
      const doubled = chance(stream, rule.dup.hits, rule.dup.outOf);
      const first = delay(rule, stream);
      const isPlain = !doubled && rule.corrupt.hits === 0 && rule.tail.hits === 0; // what would follow counts for nothing
      const second = isPlain ? 0 : delay(rule, stream) + below(stream, rule.late + 1);
      const damaged = !isPlain && chance(stream, rule.corrupt.hits, rule.corrupt.outOf);
      const bit = isPlain ? 0 : below(stream, Math.max(1, bytes.length * 8));
      const slow = rule.tail.hits > 0 && chance(stream, rule.tail.hits, rule.tail.outOf);
      const slowness = slow ? below(stream, rule.long + 1) : 0;
      if (length > rule.mtu || from.up.freeAt - timeline.now() > SEND_QUEUE_MICROS) {
        say(length > rule.mtu ? "mtu" : "queue");
        counts.dropped += 1;
        return;
      }
      const left = transmit(from.up, timeline.now(), length + HEADER_BYTES);
      const corrupt = damaged && !lost && bytes.length > 0;
      const sent = corrupt ? withFlippedBit(bytes, bit) : bytes;
      const sentSealed = corrupt && sealed !== undefined ? { ...sealed, isWhole: false } : sealed;
      if (corrupt) say("corrupt");
      const inBurst = rule.burst > 0 && isInBurst(from, target, rule.burst, lost);
      if (lost || inBurst) say(inBurst ? "burst" : "loss");
      if (doubled) say("dup");
      if (slow) say("tail");
      if (lost || inBurst) counts.lost += 1;
      else target.turns.at(left + first + slowness, () => arrive(from, target, sent, sentSealed));
      if (!doubled) return;
      counts.doubled += 1;
      target.turns.at(left + second, () => {
        if (second >= OLD) say("dup_old");
        arrive(from, target, sent, sentSealed);
      });
    },
    resolve(station, name, done) {
      const stream = draws.next("resolve", station.name, name);
      timeline.after(MILLISECOND + below(stream, 20 * MILLISECOND), () =>
        done(names.get(name) ?? (byAddress.has(name as Address) ? [name as Address] : [])),
      );
    },
    setName(name, addresses) {
      names.set(name, addresses);
    },
    getPage,
    onPage(served) {
      pageListeners.push(served);
    },
    cut(ways, only) {
      const what = only ?? "all";
      const ofKind = cuts.get(what) ?? new Map<string, Set<string>>();
      cuts.set(what, ofKind);
      const done = ways.filter(([a, b]) => {
        const known = ofKind.get(a) ?? new Set<string>();
        ofKind.set(a, known);
        return !known.has(b) && known.add(b);
      });
      cutsChanged(ways);
      return done.length;
    },
    heal(ways) {
      let healed = 0;
      for (const [what, ofKind] of cuts) {
        for (const [a, b] of ways) {
          for (const [from, to] of a === "*" ? [...ofKind] : [[a, ofKind.get(a)] as const]) {
            healed += b === "*" ? (to?.size ?? 0) : Number(to?.delete(b) ?? false);
            if (b === "*" || to?.size === 0) ofKind.delete(from);
          }
        }
        if (ofKind.size === 0) cuts.delete(what);
      }
      cutsChanged(ways);
      return healed;
    },
    reaches,
    addRule(from, to, rule) {
      rules.push({ from, to, rule });
      common = findRule("*", "*");
      for (const name of [from, to]) {
        const station = byName.get(name);
        if (station !== undefined) station.ruled = true;
      }
    },
    ruleOf,
    delay,
    onMishap(heard) {
      watchers.push(heard);
    },
    mishap,
    onChange(heard) {
      listeners.push(heard);
    },
  };
}

/** A copy: what was sent is never changed, because others may hold it, too. */
export function withFlippedBit(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = bytes.slice();
  copy[bit >> 3] = (copy[bit >> 3] ?? 0) ^ (1 << (bit & 7));
  return copy;
}

function matches(pattern: string, name: string): boolean {
  return pattern === "*" || pattern === name;
}
