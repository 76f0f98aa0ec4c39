/**
 * The simulated network: reachability, latency, bandwidth and faults between hosts.
 *
 * Datagrams can be lost, duplicated, delayed, reordered and corrupted. Connections (`connections.ts`) can be slow, refused,
 * partitioned or half-open. Each host has an endpoint with an address, in one of four states:
 *
 *   off     the power is cut, so nothing responds
 *   closed  the host is running but the process is not, so connections are refused or reset
 *   up      the process is receiving
 *   paused  the process is suspended; the operating system buffers its traffic, and nothing responds
 */
import type { HttpPort } from "../../../adapters/runtime/ports.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { CloseReason, ConnSide } from "../../../kernel/boundary/event.ts";
import type { Address, ConnId, UnixMs } from "../../../kernel/core/model/ids.ts";
import { randomBelow, chance, type Prng } from "../../../kernel/core/base/prng.ts";
import type { ResponseInfo } from "../../../kernel/boundary/status/relay.ts";
import {
  OPEN_SECURITY,
  type AuthProof,
  type DatagramSeal,
  SEAL_BYTES,
} from "../../../kernel/boundary/security-mode.ts";
import type { RandomStreams, StreamTable } from "../hosts/random-streams.ts";
import { createBandwidthQueue, type BandwidthQueue, queueReceive, queueTransmit } from "./bandwidth-queue.ts";
import { createClientTrust, learnFromHandshake } from "./client-trust.ts";
import { type HttpAction, relayPages } from "./http-relay.ts";
import {
  canDecrypt,
  simulateHandshake,
  type SealedEnvelope,
  sealDatagram,
  type ProcessCredentials,
} from "./fake-crypto.ts";
import { MILLISECOND, SECOND, type Timeline } from "../hosts/timeline.ts";
import { createInputBatcher, type InputBatcher } from "../hosts/input-batching.ts";

export type PageCallback = Parameters<HttpPort["get"]>[2];
type PageListener = (server: NetworkEndpoint, path: string, body: Uint8Array) => void;

export type EndpointState = "off" | "closed" | "up" | "paused";

/**
 * The callbacks through which a process receives network events. Events for a paused process are delivered after it
 * resumes.
 */
export type NetworkHandler = {
  datagram(from: Address, bytes: Uint8Array, seal?: DatagramSeal): void;
  /** Called when an encrypted datagram arrives that none of the process's keys can decrypt. */
  unopened?(from: Address): void;
  /**
   * Called when a connection opens. `offer` is the other side's feature header, and `proof` is its authenticated
   * identity.
   */
  opened(conn: ConnId, address: Address, side: ConnSide, offer: string | undefined, proof?: AuthProof): void;
  frame(conn: ConnId, bytes: Uint8Array): void;
  closed(conn: ConnId, why: CloseReason): void;
  /** Returns the frame that a client sends with its upgrade request. */
  earlyFrame?(conn: ConnId): Uint8Array | null;
  /** Notifies a process that part of a long frame has arrived. */
  arriving?(conn: ConnId): void;
  /** Serves a status page. `proof` is the requester's authenticated identity, which a closed cluster requires. */
  page(path: string, proof?: AuthProof): Uint8Array | null;
  /** Like `page`, but with status codes and relaying. Returns undefined if the process implements only `page`. */
  http?(path: string, proof?: AuthProof): HttpAction | undefined;
  /** Returns the host's wall-clock time. */
  wall(): UnixMs;
};

/** The attachment of one host to the simulated network. */
export type NetworkEndpoint = {
  readonly name: string;
  address: Address;
  /** Source address of outgoing datagrams. It may differ from `address` on a host with several addresses. */
  sourceAddress: Address;
  /** True if the host accepts connections, which clients do not. */
  readonly listens: boolean;
  readonly handler: NetworkHandler;
  state: EndpointState;
  readonly up: BandwidthQueue;
  readonly down: BandwidthQueue;
  readonly turns: InputBatcher;
  /** Number of local ports that have been allocated to outgoing connections. */
  ports: number;
  accepted: number;
  /** Number of processes that have exited on this host. */
  incarnation: number;
  /** The feature header that the process sends in handshakes, or an empty string for none. */
  offer: string;
  readonly secrets: ProcessCredentials;
  /** Time until which the process is stalled and reads from no connection. */
  stalledUntil: number;
  /** Zero-based position of this endpoint in the order of attachment. */
  readonly index: number;
  /** Random streams for outgoing datagrams and frames, indexed by destination. */
  readonly datagrams: StreamTable;
  readonly frames: StreamTable;
  /** True if a `LinkRule` (latency and fault rates) names this host explicitly rather than through `*`. */
  hasRules: boolean;
  /**
   * Cache of the effective link rules, indexed by destination. Filled lazily, and only if a rule names one of the two
   * hosts.
   */
  readonly ruleCache: (CachedRule | undefined)[];
};

/** The cached result of merging all `LinkRule`s that apply to traffic from one host to another. */
type CachedRule = {
  rule: LinkRule;
  /** Number of rules that existed when this entry was cached. */
  rulesSeen: number;
};

/** A probability, expressed as the fraction `hits` / `outOf`. */
export type Probability = { readonly hits: number; readonly outOf: number };

/** The latency and fault rates for traffic from one host to another. Times are in microseconds. */
export type LinkRule = {
  readonly loss: Probability;
  /** Duration of a loss burst: after one loss, all datagrams in this direction are lost for this long. */
  readonly burst: number;
  readonly dup: Probability;
  /** Probability of a bit flip in a frame, which models corruption that the TCP checksum misses. */
  readonly flip: Probability;
  /** Probability of a bit flip in a datagram. */
  readonly corrupt: Probability;
  /** Datagrams larger than this many bytes are dropped silently. */
  readonly mtu: number;
  /** Maximum extra delay of a duplicated datagram. */
  readonly late: number;
  readonly delayMin: number;
  readonly delayMax: number;
  /** Probability that a message suffers tail latency: an extra delay of up to `long` microseconds. */
  readonly tail: Probability;
  readonly long: number;
};

export const FAULT_FREE_LINK: LinkRule = {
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
const HEADER_BYTES = 42; // Ethernet, IP and UDP headers
const STALE_DUPLICATE_MICROS = 60 * SECOND; // A duplicate that is delayed this long is reported as `dup_old`.
/** A datagram is dropped if it would wait longer than this in the sender's queue. */
const SEND_QUEUE_MICROS = 200 * MILLISECOND;

/** A datagram as an eavesdropper on the network sees it. */
export type CapturedDatagram = {
  readonly from: Address;
  readonly to: NetworkEndpoint;
  readonly bytes: Uint8Array;
  readonly sealed: SealedEnvelope | undefined;
};

/** A fault that affected one datagram or frame. */
export type NetworkFault = {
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
  readonly from: NetworkEndpoint;
  readonly to: NetworkEndpoint;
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

/**
 * The kinds of traffic that a partition can block. `large` means frames above `SAFE_PACKET_BYTES`, and all later frames on
 * their connection.
 */
export const TRAFFIC_KINDS = ["datagrams", "connections", "large"] as const;
export type TrafficKind = (typeof TRAFFIC_KINDS)[number];
/** A packet of at most this many bytes fits the MTU of every simulated link. */
export const SAFE_PACKET_BYTES = 1_200;

/** Directed pairs of host names. `*` matches any host. */
export type HostPairs = readonly (readonly [from: string, to: string])[];

export type Network = {
  readonly timeline: Timeline;
  readonly draws: RandomStreams;
  attach(name: string, address: Address, listens: boolean, handler: NetworkHandler): NetworkEndpoint;
  endpointAt(address: Address): NetworkEndpoint | undefined;
  /** Makes an endpoint reachable at an additional address. */
  addAddress(endpoint: NetworkEndpoint, address: Address): void;
  /** Gives an endpoint a new main address. Traffic to the previous one is dropped. */
  moveEndpoint(endpoint: NetworkEndpoint, address: Address): void;
  /** Returns the number of attached endpoints. */
  size(): number;
  setState(endpoint: NetworkEndpoint, state: EndpointState): void;
  send(from: NetworkEndpoint, to: Address, bytes: Uint8Array, sealed?: boolean): void;
  /** Delivers a datagram with a spoofed source address. */
  forge(datagram: CapturedDatagram): void;
  /** Registers a listener that sees every datagram sent, until it returns false. */
  tap(listener: (datagram: CapturedDatagram) => boolean): void;
  resolve(endpoint: NetworkEndpoint, name: string, done: (addresses: readonly Address[]) => void): void;
  getPage(endpoint: NetworkEndpoint, address: Address, path: string, done: PageCallback, tls?: boolean): void;
  /** Handles a request that has reached a server, over HTTP or a multiplexed connection. */
  servePage(server: NetworkEndpoint, path: string, proof: AuthProof | undefined, done: PageCallback): void;
  /** Registers a listener that is called whenever a server responds to a request with a status page. */
  onPage(served: PageListener): void;
  /**
   * Blocks all traffic, or one kind of traffic, between these hosts until `heal`. Returns the number of newly blocked
   * directions.
   */
  cut(pairs: HostPairs, only?: TrafficKind): number;
  /** Ends partitions between these hosts, and returns the number of directions that were blocked. */
  heal(pairs: HostPairs): number;
  /** Returns true if traffic of this kind can pass from `a` to `b`. The default kind is `connections`. */
  reaches(a: NetworkEndpoint, b: NetworkEndpoint, traffic?: TrafficKind): boolean;
  /** Like `reaches`, in both directions. */
  connects(a: NetworkEndpoint, b: NetworkEndpoint, traffic?: TrafficKind): boolean;
  /**
   * Sets latency or fault rates for traffic from one host to another, overriding the same fields of earlier rules. `*`
   * matches any host.
   */
  addRule(from: string, to: string, rule: Partial<LinkRule>): void;
  ruleOf(from: NetworkEndpoint, to: NetworkEndpoint): LinkRule;
  delay(rule: LinkRule, stream: Prng): number;
  /**
   * Registers a listener for changes to an endpoint's state or reachability. Null means that any endpoint may be
   * affected.
   */
  onChange(listener: (endpoint: NetworkEndpoint | null) => void): void;
  /** Registers a listener that is called whenever a fault affects a message. */
  onFault(listener: (reportFault: NetworkFault) => void): void;
  reportFault(reportFault: NetworkFault): void;
  readonly counts: NetworkCounts;
};

/**
 * Creates a network. `turn` is the interval at which hosts poll for input, in microseconds, or 0 for immediate
 * delivery.
 */
export function createNetwork(timeline: Timeline, draws: RandomStreams, pollMicros: number): Network {
  const byAddress = new Map<Address, NetworkEndpoint>();
  const byName = new Map<string, NetworkEndpoint>();
  /** The active partitions: for each kind of traffic and each source host, the set of blocked destinations. */
  const cuts = new Map<TrafficKind | "all", Map<string, Set<string>>>();
  const rules: { readonly from: string; readonly to: string; readonly rule: Partial<LinkRule> }[] = [];
  /** The latency and fault rates between hosts that no `LinkRule` names explicitly. */
  let defaultRule = FAULT_FREE_LINK;
  /** End time of the current loss burst, for each directed pair of hosts. */
  const bursts = new Map<string, number>();
  const listeners: ((endpoint: NetworkEndpoint | null) => void)[] = [];
  const faultListeners: ((reportFault: NetworkFault) => void)[] = [];
  let taps: ((datagram: CapturedDatagram) => boolean)[] = [];
  const counts = { sent: 0, delivered: 0, lost: 0, doubled: 0, tooLong: 0, dropped: 0, bytes: 0 };

  const pageListeners: PageListener[] = [];

  function notifyChange(endpoint: NetworkEndpoint | null): void {
    for (const listener of listeners) listener(endpoint);
  }

  /**
   * Notifies listeners of changed partitions. If each pair names a host, only the connections of those hosts are
   * re-evaluated.
   */
  function cutsChanged(pairs: HostPairs): void {
    const ends = new Set<NetworkEndpoint | null>();
    for (const [a, b] of pairs) ends.add(byName.get(a) ?? byName.get(b) ?? null);
    if (ends.has(null)) return notifyChange(null);
    for (const end of ends) notifyChange(end);
  }

  function reportFault(each: NetworkFault): void {
    for (const listener of faultListeners) listener(each);
  }

  function reaches(a: NetworkEndpoint, b: NetworkEndpoint, traffic: TrafficKind = "connections"): boolean {
    if (a === b || cuts.size === 0) return true;
    if (isCut(a.name, b.name, "all") || isCut(a.name, b.name, traffic)) return false;
    return traffic !== "large" || !isCut(a.name, b.name, "connections");
  }

  function ruleOf(from: NetworkEndpoint, to: NetworkEndpoint): LinkRule {
    if (!from.hasRules && !to.hasRules) return defaultRule;
    const pair = from.ruleCache[to.index];
    if (pair?.rulesSeen === rules.length) return pair.rule;
    const rule = findRule(from.name, to.name);
    from.ruleCache[to.index] = { rule, rulesSeen: rules.length };
    return rule;
  }

  /** Merges all rules that match a pair of hosts. Pass `*` for a host that no rule mentions by name. */
  function findRule(from: string, to: string): LinkRule {
    let found = FAULT_FREE_LINK;
    for (const each of rules) {
      if (matchesHost(each.from, from) && matchesHost(each.to, to)) found = { ...found, ...each.rule };
    }
    return found;
  }

  function isCut(from: string, to: string, traffic: TrafficKind | "all"): boolean {
    const [own, all] = [cuts.get(traffic)?.get(from), cuts.get(traffic)?.get("*")];
    return own?.has(to) === true || own?.has("*") === true || all?.has(to) === true || all?.has("*") === true;
  }

  function delay(rule: LinkRule, stream: Prng): number {
    return rule.delayMin + randomBelow(stream, rule.delayMax - rule.delayMin + 1);
  }

  /**
   * Returns true if a burst of packet loss is in progress between these hosts. If none is and this datagram is `lost`,
   * starts one.
   */
  function isInBurst(from: NetworkEndpoint, to: NetworkEndpoint, length: number, lost: boolean): boolean {
    const direction = `${from.name} ${to.name}`;
    if (timeline.now() < (bursts.get(direction) ?? 0)) return true;
    if (lost) bursts.set(direction, timeline.now() + length);
    return false;
  }

  function arrive(
    from: NetworkEndpoint,
    to: NetworkEndpoint,
    bytes: Uint8Array,
    sealed: SealedEnvelope | undefined,
  ): void {
    const reached = reaches(from, to, "datagrams");
    if (!reached || (to.state !== "up" && to.state !== "paused")) {
      reportFault({ kind: reached ? "off" : "cut", what: "datagram", from, to, bytes });
      counts.dropped += 1;
      return;
    }
    const receivedAt = queueReceive(to.down, from.up, timeline.now(), bytes.length + HEADER_BYTES);
    const datagram: CapturedDatagram = { from: from.sourceAddress, to, bytes, sealed };
    if (receivedAt === timeline.now()) deliver(datagram);
    else timeline.at(receivedAt, () => deliver({ ...datagram, from: from.sourceAddress }));
  }

  function deliver({ from, to, bytes, sealed }: CapturedDatagram): void {
    if (to.state !== "up" && to.state !== "paused") return;
    counts.delivered += 1;
    if (sealed === undefined) to.handler.datagram(from, bytes);
    else if (canDecrypt(to.secrets, sealed)) to.handler.datagram(from, bytes, sealed.seal);
    else to.handler.unopened?.(from);
  }

  /**
   * Requests a status page over HTTP.
   *
   * @param isAnonymous true if a relay requests the page in plaintext and will not upgrade to TLS
   */
  function getPage(
    endpoint: NetworkEndpoint,
    address: Address,
    path: string,
    done: PageCallback,
    tls = false,
    isAnonymous = false,
  ): void {
    const target = byAddress.get(address);
    const stream = draws.next("page", endpoint.name, target?.name ?? address);
    const timeOut = (): void => timeline.after(3 * SECOND, () => done(null, undefined, { timedOut: true }));
    if (target === undefined) return timeOut();
    const out = delay(ruleOf(endpoint, target), stream);
    const back = delay(ruleOf(target, endpoint), stream);
    const respond = (body: Uint8Array | null, info: ResponseInfo): void => {
      const date = dateAt(target);
      if (body !== null && body.length > SAFE_PACKET_BYTES && !reaches(target, endpoint, "large"))
        return timeOut();
      timeline.after(back, () =>
        body === null ? done(null, undefined, info) : done(body.slice(), date, info),
      );
    };
    timeline.after(out, () => {
      const isReachable = reaches(endpoint, target) && reaches(target, endpoint);
      if (!isReachable || target.state === "off" || target.state === "paused") return timeOut();
      const proofs = simulateHandshake(endpoint.secrets, target.secrets, tls, !endpoint.listens);
      if (proofs === null || target.state !== "up" || !target.listens) return respond(null, {});
      if (isAnonymous && target.secrets.security.mode === "closed") return respond(null, { status: 426 });
      if (proofs.serverKeys !== undefined) learnFromHandshake(endpoint.secrets.trust, proofs.serverKeys);
      const { incarnation } = target;
      servePage(target, path, proofs.ofDialler, (body, _, info = {}) =>
        target.incarnation === incarnation && target.state === "up" ? respond(body, info) : timeOut(),
      );
    });
  }

  function servePage(
    server: NetworkEndpoint,
    path: string,
    proof: AuthProof | undefined,
    done: PageCallback,
  ): void {
    const action = server.handler.http?.(path, proof);
    if (action === undefined) return done(server.handler.page(path, proof), dateAt(server), {});
    if (action.kind === "respond") {
      const { kind: _, body, ...info } = action;
      if (body !== null) for (const served of pageListeners) served(server, path, body);
      return done(body, dateAt(server), info);
    }
    const { plan } = action;
    relayPages(
      timeline,
      plan,
      plan.address === "self" ? server.address : plan.address,
      (to, page, onResponse) => getPage(server, to, page, onResponse, plan.isDelegated, !plan.isDelegated),
      (body) => done(body, dateAt(server), { status: 200 }),
    );
  }

  /** The HTTP Date header has a resolution of one second. */
  function dateAt({ handler }: NetworkEndpoint): UnixMs {
    return (Math.floor(handler.wall() / 1000) * 1000) as UnixMs;
  }

  return {
    timeline,
    draws,
    counts,
    attach(name, address, listens, handler) {
      assert(!byAddress.has(address), "each address belongs to only one host");
      const endpoint: NetworkEndpoint = {
        name,
        address,
        sourceAddress: address,
        listens,
        handler,
        state: "closed",
        up: createBandwidthQueue(),
        down: createBandwidthQueue(),
        turns: createInputBatcher(timeline, pollMicros),
        ports: 0,
        accepted: 0,
        incarnation: 0,
        offer: "",
        secrets: { security: OPEN_SECURITY, user: [], trust: createClientTrust(), run: name, count: 0 },
        stalledUntil: 0,
        index: byName.size,
        datagrams: draws.row("datagram", name),
        frames: draws.row("frame", name),
        hasRules: rules.some((rule) => rule.from === name || rule.to === name),
        ruleCache: [],
      };
      byAddress.set(address, endpoint);
      byName.set(name, endpoint);
      return endpoint;
    },
    endpointAt: (address) => byAddress.get(address),
    addAddress: (endpoint, address) => void byAddress.set(address, endpoint),
    moveEndpoint(endpoint, address) {
      byAddress.delete(endpoint.address);
      byAddress.set(address, endpoint);
      endpoint.address = endpoint.sourceAddress = address;
    },
    size: () => byName.size,
    setState(endpoint, state) {
      endpoint.state = state;
      notifyChange(endpoint);
    },
    forge: deliver,
    tap: (listener) => void taps.push(listener),
    send(from, to, bytes, isSealed = false) {
      const length = bytes.length + (isSealed ? SEAL_BYTES : 0);
      if (length > DATAGRAM_BYTES_MAX) {
        counts.tooLong += 1; // The send fails with EMSGSIZE, which the sender only counts, as in `adapters/net/udp/socket.ts`.
        return;
      }
      const origin = { host: from.name, address: from.sourceAddress, to, at: timeline.now() };
      const sealed = isSealed ? sealDatagram(from.secrets, origin) : undefined;
      if (isSealed && sealed === undefined) return;
      counts.sent += 1;
      counts.bytes += length;
      const target = byAddress.get(to);
      if (target === undefined) {
        counts.dropped += 1;
        return;
      }
      if (taps.length > 0) {
        const datagram = { from: from.sourceAddress, to: target, bytes, sealed };
        taps = taps.filter((listener) => listener(datagram));
      }
      const stream = from.datagrams.next(target.index, target.name);
      const report = (kind: NetworkFault["kind"]): void =>
        reportFault({ kind, what: "datagram", from, to: target, bytes });
      if (!reaches(from, target, "datagrams")) {
        report("cut");
        counts.dropped += 1;
        return;
      }
      // Always draw the random values in the same order, so that changing one fault probability of a link does not
      // affect the other outcomes.
      const rule = ruleOf(from, target);
      const lost = chance(stream, rule.loss.hits, rule.loss.outOf);
      const isDuplicated = chance(stream, rule.dup.hits, rule.dup.outOf);
      const first = delay(rule, stream);
      // If the datagram cannot be duplicated, corrupted or given tail latency, skip drawing the three random values for
      // those faults.
      const isPlain = !isDuplicated && rule.corrupt.hits === 0 && rule.tail.hits === 0;
      const second = isPlain ? 0 : delay(rule, stream) + randomBelow(stream, rule.late + 1);
      const isCorrupted = !isPlain && chance(stream, rule.corrupt.hits, rule.corrupt.outOf);
      const bit = isPlain ? 0 : randomBelow(stream, Math.max(1, bytes.length * 8));
      const slow = rule.tail.hits > 0 && chance(stream, rule.tail.hits, rule.tail.outOf);
      const tailDelay = slow ? randomBelow(stream, rule.long + 1) : 0;
      if (length > rule.mtu || from.up.freeAt - timeline.now() > SEND_QUEUE_MICROS) {
        report(length > rule.mtu ? "mtu" : "queue");
        counts.dropped += 1;
        return;
      }
      const departedAt = queueTransmit(from.up, timeline.now(), length + HEADER_BYTES);
      const corrupt = isCorrupted && !lost && bytes.length > 0;
      const sent = corrupt ? withFlippedBit(bytes, bit) : bytes;
      const sentSealed = corrupt && sealed !== undefined ? { ...sealed, isWhole: false } : sealed;
      if (corrupt) report("corrupt");
      const inBurst = rule.burst > 0 && isInBurst(from, target, rule.burst, lost);
      if (lost || inBurst) report(inBurst ? "burst" : "loss");
      if (isDuplicated) report("dup");
      if (slow) report("tail");
      if (lost || inBurst) counts.lost += 1;
      else target.turns.at(departedAt + first + tailDelay, () => arrive(from, target, sent, sentSealed));
      if (!isDuplicated) return;
      counts.doubled += 1;
      target.turns.at(departedAt + second, () => {
        if (second >= STALE_DUPLICATE_MICROS) report("dup_old");
        arrive(from, target, sent, sentSealed);
      });
    },
    resolve(endpoint, name, done) {
      const stream = draws.next("resolve", endpoint.name, name);
      timeline.after(MILLISECOND + randomBelow(stream, 20 * MILLISECOND), () => {
        const address = byName.get(name)?.address ?? (name as Address);
        done(byAddress.has(address) ? [address] : []);
      });
    },
    getPage,
    servePage,
    onPage(served) {
      pageListeners.push(served);
    },
    cut(pairs, only) {
      const traffic = only ?? "all";
      const ofKind = cuts.get(traffic) ?? new Map<string, Set<string>>();
      cuts.set(traffic, ofKind);
      const done = pairs.filter(([a, b]) => {
        const blocked = ofKind.get(a) ?? new Set<string>();
        ofKind.set(a, blocked);
        return !blocked.has(b) && blocked.add(b);
      });
      cutsChanged(pairs);
      return done.length;
    },
    heal(pairs) {
      let healed = 0;
      for (const [traffic, ofKind] of cuts) {
        for (const [a, b] of pairs) {
          for (const [from, to] of a === "*" ? [...ofKind] : [[a, ofKind.get(a)] as const]) {
            healed += b === "*" ? (to?.size ?? 0) : Number(to?.delete(b) ?? false);
            if (b === "*" || to?.size === 0) ofKind.delete(from);
          }
        }
        if (ofKind.size === 0) cuts.delete(traffic);
      }
      cutsChanged(pairs);
      return healed;
    },
    reaches,
    connects: (a, b, traffic) => reaches(a, b, traffic) && reaches(b, a, traffic),
    addRule(from, to, rule) {
      rules.push({ from, to, rule });
      defaultRule = findRule("*", "*");
      for (const name of [from, to]) {
        const endpoint = byName.get(name);
        if (endpoint !== undefined) endpoint.hasRules = true;
      }
    },
    ruleOf,
    delay,
    onFault(listener) {
      faultListeners.push(listener);
    },
    reportFault,
    onChange(listener) {
      listeners.push(listener);
    },
  };
}

/**
 * Returns a copy with one bit flipped. Sent bytes are never modified in place, because other receivers may share them.
 */
export function withFlippedBit(bytes: Uint8Array, bit: number): Uint8Array {
  const copy = bytes.slice();
  copy[bit >> 3] = (copy[bit >> 3] ?? 0) ^ (1 << (bit & 7));
  return copy;
}

export function matchesHost(pattern: string, name: string): boolean {
  return pattern === "*" || pattern === name;
}
