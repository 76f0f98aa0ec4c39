/**
 * Simulated connections, which deliver frames in order, subject to latency and bandwidth.
 *
 * Connections close for the same reasons as in `adapters/net/websocket/transport.ts`: `silent` after 5 s without data or 3 s of
 * handshake, `broken` or `closed` when the other side goes away, and `refused` when no process is listening.
 *
 *   dialling --accepted--> open --> ended
 *
 * Each end has its own state, so a connection can be half-open. Packet loss delays a frame by a retransmission, but
 * never drops it. A partition holds frames back until it heals or an end times out.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { CloseReason } from "../../../kernel/boundary/event.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { featuresResponseHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { randomBelow, chance } from "../../../kernel/core/base/prng.ts";
import { FRAME_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import type { Crypto } from "../determinism/cached-crypto.ts";
import { queueReceive, queueTransmit } from "./bandwidth-queue.ts";
import { learnFromHandshake } from "./client-trust.ts";
import {
  type NetworkFault,
  type Network,
  SAFE_PACKET_BYTES,
  type NetworkEndpoint,
  withFlippedBit,
  matchesHost,
} from "./network.ts";
import { type HandshakeProofs, simulateHandshake } from "./fake-crypto.ts";
import type { PackedMessage } from "../determinism/byte-interning.ts";
import { MILLISECOND, SECOND } from "../hosts/timeline.ts";

const HANDSHAKE_TIMEOUT_MICROS = 3 * SECOND;
const IDLE_TIMEOUT_MICROS = 5 * SECOND;
const RELAXED_TIMEOUT_MICROS = 25 * SECOND;
const PING_INTERVAL_MICROS = 1 * SECOND; // Interval between pings and between idle checks.
const PROGRESS_INTERVAL_MICROS = 100 * MILLISECOND; // Interval at which a client is notified of progress on a partly received frame.
/** Above the size of an ordinary response, a server is notified too, as is any process whose own link delays the frame. */
const LARGE_FRAME_BYTES = 260 * 1024;
const RETRANSMIT_MICROS = 200 * MILLISECOND;
/** Only a client multiplexes the connections that it dials. */
const MULTIPLEX_OFFER = /(, )?multiplex/;
export const FRAME_HEADER_BYTES = 68;

type ConnectionEnd = {
  readonly endpoint: NetworkEndpoint;
  readonly conn: ConnId;
  state: "dialling" | "open" | "ended";
  /**
   * Arrival time of the last frame sent to this end of the connection. `held` contains the frames that a partition is
   * blocking.
   */
  lastArrival: number;
  held: Uint8Array[];
  /** Time at which the process reads the last frame that has arrived. */
  readAt: number;
  /** Number of frames that have arrived but have not been read yet. */
  unread: number;
  flushing: boolean;
  /**
   * True if a large frame is stuck because the network silently drops packets above its MTU. That also blocks all later
   * frames.
   */
  isMtuBlocked: boolean;
  /** The time at which the other end of the connection went silent, or null if it is responsive. */
  silentSince: number | null;
  isRelaxed: boolean;
  /** The close reason that the other end sees after this end has closed. */
  closeReason: "closed" | "broken";
  isClosePending: boolean;
  /** True if this end disappeared silently, so that its host sends neither FIN nor RST. */
  vanished: boolean;
};

type SimConnection = {
  readonly dialler: ConnectionEnd;
  readonly acceptor: ConnectionEnd;
  /** Set once a client's connection has been accepted. */
  readonly ofClient?: OpenConnection;
};

/** A client's connection. `key` is the cluster key that has authenticated the server, or null for plaintext. */
export type OpenConnection = {
  readonly server: NetworkEndpoint;
  readonly key: KeyId | null;
  readonly isMultiplexed: boolean;
};

export type ConnectionTable = {
  /** Opens a connection. With `tls`, it succeeds only if the server shares a cluster key. */
  dial(endpoint: NetworkEndpoint, conn: ConnId, address: Address, tls?: boolean): void;
  /** Sends a frame. `sent` is called when the frame has left the sender's uplink, if the connection is still open. */
  send(endpoint: NetworkEndpoint, conn: ConnId, bytes: Uint8Array, sent?: () => void): void;
  close(endpoint: NetworkEndpoint, conn: ConnId): void;
  /** Makes both ends slow to notice that the other has disappeared, until each sends or receives a frame. */
  relaxKeepalive(endpoint: NetworkEndpoint, conn: ConnId): void;
  /** Closes all connections of a process that has exited, without notifying that process. */
  drop(endpoint: NetworkEndpoint): void;
  /** Resets every connection between two hosts, notifying both ends. Returns the number of connections. */
  reset(a: string, b: string): number;
  /** Makes connections half-open: `a` loses its connections to `b`, and `b` is not notified. Returns their number. */
  makeHalfOpen(a: string, b: string): number;
  /** Returns true if the hosts have a connection that is open at both ends, and frames can pass in both directions. */
  areConnected(a: NetworkEndpoint, b: NetworkEndpoint): boolean;
  /** Returns the connections that a client considers open. */
  dialledBy(client: NetworkEndpoint): readonly OpenConnection[];
  count(): number;
};

export function createConnectionTable(
  network: Network,
  { pack, unpack }: Pick<Crypto, "pack" | "unpack">,
): ConnectionTable {
  const { timeline, draws } = network;
  const links = new Set<SimConnection>();
  /** The connections of each endpoint, including those in which only the remote end is still open. */
  const linksAt = new Map<NetworkEndpoint, Set<SimConnection>>();
  const ends = new Map<
    NetworkEndpoint,
    Map<ConnId, { readonly link: SimConnection; readonly end: ConnectionEnd }>
  >();
  network.onChange((endpoint) => {
    if (endpoint === null) for (const link of links) reevaluate(link);
    else for (const link of linksAt.get(endpoint) ?? []) reevaluate(link);
  });

  function endOf(endpoint: NetworkEndpoint, conn: ConnId) {
    return ends.get(endpoint)?.get(conn);
  }

  function setEnd(link: SimConnection, end: ConnectionEnd): void {
    const { endpoint, conn } = end;
    const byConn = ends.get(endpoint);
    if (byConn === undefined) ends.set(endpoint, new Map([[conn, { link, end }]]));
    else byConn.set(conn, { link, end });
  }

  function dial(endpoint: NetworkEndpoint, conn: ConnId, address: Address, tls = false): void {
    assert(endOf(endpoint, conn) === undefined, "a connection ID is never reused");
    const target = network.endpointAt(address);
    const dialler = newEnd(endpoint, conn);
    if (target === undefined) {
      const unanswered = { dialler, acceptor: dialler };
      setEnd(unanswered, dialler);
      return timeline.after(HANDSHAKE_TIMEOUT_MICROS, () => fail(unanswered, dialler, "silent"));
    }
    const link: SimConnection = { dialler, acceptor: newEnd(target, 0 as ConnId) };
    setEnd(link, dialler);
    const stream = draws.next("dial", endpoint.name, target.name);
    const out = network.delay(network.ruleOf(endpoint, target), stream);
    const back = network.delay(network.ruleOf(target, endpoint), stream);
    const isReachable = network.reaches(endpoint, target);
    const ownOffer = endpoint.listens ? endpoint.offer.replace(MULTIPLEX_OFFER, "") : endpoint.offer;
    const offer = ownOffer === "" ? undefined : ownOffer;
    timeline.after(HANDSHAKE_TIMEOUT_MICROS, () => fail(link, dialler, "silent"));
    timeline.after(out, () => {
      if (dialler.state !== "dialling" || !isReachable || !network.reaches(endpoint, target)) return;
      if (target.state === "off" || target.state === "paused") return;
      const proofs = simulateHandshake(endpoint.secrets, target.secrets, tls, !endpoint.listens);
      if (target.state === "closed" || !target.listens || proofs === null) {
        if (!network.reaches(target, endpoint)) return;
        return timeline.after(back, () => fail(link, dialler, "refused"));
      }
      accept(link, target, back, offer, proofs);
    });
  }

  function accept(
    link: SimConnection,
    target: NetworkEndpoint,
    back: number,
    offer: string | undefined,
    { ofDialler, ofAcceptor, serverKeys }: HandshakeProofs,
  ): void {
    const { dialler } = link;
    const { endpoint } = dialler;
    target.accepted += 1;
    endpoint.ports += 1;
    const acceptor: ConnectionEnd = { ...newEnd(target, (target.accepted * 2) as ConnId), state: "open" };
    const isMultiplexed = MULTIPLEX_OFFER.test(offer ?? "") && MULTIPLEX_OFFER.test(target.offer);
    const ofClient = { server: target, key: serverKeys?.key ?? null, isMultiplexed };
    const open: SimConnection = { dialler, acceptor, ...(!endpoint.listens && { ofClient }) };
    setEnd(open, acceptor);
    setEnd(open, dialler);
    links.add(open);
    for (const at of [endpoint, target]) linksAt.set(at, (linksAt.get(at) ?? new Set()).add(open));
    const host = endpoint.address.slice(0, endpoint.address.lastIndexOf(":"));
    const port = 32_768 + (endpoint.ports % 28_000);
    target.handler.opened(acceptor.conn, `${host}:${port}` as Address, "accepted", offer, ofDialler);
    const early = MULTIPLEX_OFFER.test(target.offer) ? endpoint.handler.earlyFrame?.(dialler.conn) : null;
    if (early) target.handler.frame(acceptor.conn, early);
    const negotiated = featuresResponseHeader(offer, target.offer) ?? undefined;
    timeline.after(back, () => {
      if (dialler.state !== "dialling" || !network.reaches(target, endpoint)) return;
      dialler.state = "open";
      if (serverKeys !== undefined) learnFromHandshake(endpoint.secrets.trust, serverKeys);
      endpoint.handler.opened(dialler.conn, target.address, "dialled", negotiated, ofAcceptor);
      for (const frame of dialler.held.splice(0)) endpoint.handler.frame(dialler.conn, frame);
      reevaluate(open);
    });
    reevaluate(open);
  }

  /** Fails a connection attempt, unless it has already completed. */
  function fail(link: SimConnection, dialler: ConnectionEnd, reason: CloseReason): void {
    if (dialler.state !== "dialling") return;
    end(endOf(dialler.endpoint, dialler.conn)?.link ?? link, dialler, reason);
  }

  /** Closes one end and notifies its process. `reason` is null if the process has exited. */
  function end(link: SimConnection, closing: ConnectionEnd, reason: CloseReason | null): void {
    if (closing.state === "ended") return;
    closing.state = "ended";
    closing.held = [];
    ends.get(closing.endpoint)?.delete(closing.conn);
    if (link.dialler.state === "ended" && link.acceptor.state === "ended") {
      links.delete(link);
      for (const each of [link.dialler, link.acceptor]) linksAt.get(each.endpoint)?.delete(link);
    }
    if (reason !== null) {
      const { endpoint, conn } = closing;
      const { incarnation } = endpoint;
      timeline.after(0, () => {
        if (endpoint.incarnation === incarnation) endpoint.handler.closed(conn, reason);
      });
    }
    if (links.has(link)) reevaluate(link);
  }

  function send(endpoint: NetworkEndpoint, conn: ConnId, bytes: Uint8Array, onSent?: () => void): void {
    const found = endOf(endpoint, conn);
    if (found === undefined || found.end.state !== "open") return;
    const { link, end: from } = found;
    resumeKeepalive(link, from);
    const to = otherEnd(link, from);
    const rule = network.ruleOf(endpoint, to.endpoint);
    const stream = endpoint.frames.next(to.endpoint.index, to.endpoint.name);
    const isRetransmitted = chance(stream, rule.loss.hits, rule.loss.outOf);
    const delay = network.delay(rule, stream);
    const firstByteAt = Math.max(timeline.now(), endpoint.up.freeAt) + delay;
    const departedAt = queueTransmit(endpoint.up, timeline.now(), bytes.length + FRAME_HEADER_BYTES);
    const slow = rule.tail.hits > 0 && chance(stream, rule.tail.hits, rule.tail.outOf);
    const tailDelay = slow ? randomBelow(stream, rule.long + 1) : 0;
    const travelled = departedAt + delay + tailDelay + (isRetransmitted ? RETRANSMIT_MICROS : 0);
    const arrival = Math.max(to.lastArrival, to.endpoint.turns.handledAt(travelled));
    to.lastArrival = arrival;
    // Report network faults only if a process exists that could receive the frame.
    const hasReceiver =
      to.state !== "ended" && (to.endpoint.state === "up" || to.endpoint.state === "paused");
    if (hasReceiver && isRetransmitted) reportFault("retransmit", link, to, bytes);
    if (hasReceiver && slow) reportFault("tail", link, to, bytes);
    let sent = bytes;
    if (bytes.length > 0 && chance(stream, rule.flip.hits, rule.flip.outOf)) {
      sent = withFlippedBit(bytes, randomBelow(stream, bytes.length * 8));
      if (hasReceiver) reportFault("flip", link, to, bytes);
      // TLS detects the damage, so a client cannot miss a list of keys and stay connected.
      if (link.ofClient?.key && to === link.dialler && isControlFrame(bytes) && !isControlFrame(sent))
        to.endpoint.turns.at(arrival, () => end(link, to, "broken"));
    }
    scheduleArrival(link, to, pack(sent), arrival);
    if (!to.endpoint.listens || bytes.length > LARGE_FRAME_BYTES)
      scheduleProgress(link, to, firstByteAt, arrival);
    if (onSent !== undefined) scheduleOnSent(from, departedAt, onSent);
  }

  /**
   * Schedules the arrival of a frame. This and `scheduleOnSent` are separate from `send`, so that their closures do not retain
   * the frame's bytes.
   */
  function scheduleArrival(
    link: SimConnection,
    to: ConnectionEnd,
    packed: PackedMessage,
    arrival: number,
  ): void {
    to.endpoint.turns.at(arrival, () => arrive(link, to, packed));
  }

  function scheduleProgress(
    link: SimConnection,
    to: ConnectionEnd,
    firstByteAt: number,
    arrival: number,
  ): void {
    const interval = to.endpoint.listens ? PING_INTERVAL_MICROS : PROGRESS_INTERVAL_MICROS;
    for (let at = firstByteAt + interval; at < arrival; at += interval)
      timeline.at(Math.ceil(at), () => {
        if (to.state === "open" && canDeliver(link, to)) to.endpoint.handler.arriving?.(to.conn);
      });
  }

  function scheduleOnSent(from: ConnectionEnd, departedAt: number, onSent: () => void): void {
    timeline.at(departedAt, () => {
      if (from.state === "open") onSent();
    });
  }

  function arrive(link: SimConnection, to: ConnectionEnd, packed: PackedMessage): void {
    if (to.silentSince === null) resumeKeepalive(link, to);
    if (to.state === "ended") return;
    if (packed.length > FRAME_BYTES_MAX) return end(link, to, "broken");
    const from = otherEnd(link, to).endpoint;
    if (
      packed.length > SAFE_PACKET_BYTES &&
      !to.isMtuBlocked &&
      !network.reaches(from, to.endpoint, "large")
    ) {
      to.isMtuBlocked = true;
      reportFault("mtu", link, to, unpack(packed));
      if (to.state === "open") startIdleTimeout(link, to);
    }
    if (to.state === "dialling" || to.held.length > 0 || !canDeliver(link, to)) {
      const bytes = unpack(packed);
      if (to.state === "open") reportFault("held", link, to, bytes);
      to.held.push(bytes);
      return;
    }
    const receivedAt = queueReceive(
      to.endpoint.down,
      from.up,
      timeline.now(),
      packed.length + FRAME_HEADER_BYTES,
    );
    if (packed.length > LARGE_FRAME_BYTES) scheduleProgress(link, to, timeline.now(), receivedAt);
    // A process that is slow to read still receives every frame in order.
    to.readAt = Math.max(to.readAt, receivedAt, to.endpoint.stalledUntil);
    if (to.unread === 0 && to.readAt === timeline.now())
      return to.endpoint.handler.frame(to.conn, unpack(packed));
    to.unread += 1;
    timeline.at(to.readAt, () => {
      to.unread -= 1;
      if (to.state === "open") to.endpoint.handler.frame(to.conn, unpack(packed));
    });
  }

  function reportFault(
    kind: NetworkFault["kind"],
    link: SimConnection,
    to: ConnectionEnd,
    bytes: Uint8Array,
  ): void {
    network.reportFault({ kind, what: "frame", from: otherEnd(link, to).endpoint, to: to.endpoint, bytes });
  }

  function canDeliver(link: SimConnection, to: ConnectionEnd): boolean {
    return network.reaches(
      otherEnd(link, to).endpoint,
      to.endpoint,
      to.isMtuBlocked ? "large" : "connections",
    );
  }

  /** Re-evaluates a connection after a change: starts idle timeouts, propagates closes, and delivers held frames. */
  function reevaluate(link: SimConnection): void {
    for (const each of [link.dialler, link.acceptor]) {
      if (each.state !== "open") continue;
      const peer = otherEnd(link, each);
      const { state } = peer.endpoint;
      const reached = canDeliver(link, each);
      if (peer.state === "ended" && reached && state !== "off" && !peer.vanished)
        propagateClose(link, each, peer);
      if (peer.state === "ended" || state === "off" || state === "paused" || !reached) {
        startIdleTimeout(link, each);
      } else {
        each.silentSince = null;
        if (each.held.length > 0) flush(link, each);
      }
    }
  }

  /**
   * Notifies `each` that the other end has closed, either immediately (FIN or RST) or by an RST in response to the next
   * ping.
   */
  function propagateClose(link: SimConnection, each: ConnectionEnd, peer: ConnectionEnd): void {
    if (each.isClosePending) return;
    each.isClosePending = true;
    const stream = draws.next("part", peer.endpoint.name, each.endpoint.name);
    const delay = network.delay(network.ruleOf(peer.endpoint, each.endpoint), stream);
    const late = each.silentSince === null ? 0 : randomBelow(stream, PING_INTERVAL_MICROS);
    timeline.at(Math.max(each.lastArrival, timeline.now() + delay + late), () => {
      each.isClosePending = false;
      if (each.state !== "open" || peer.endpoint.state === "off") return;
      if (network.reaches(peer.endpoint, each.endpoint)) end(link, each, peer.closeReason);
    });
  }

  function startIdleTimeout(link: SimConnection, each: ConnectionEnd): void {
    if (each.silentSince !== null) return;
    const since = timeline.now();
    each.silentSince = since;
    const stream = draws.next("silence", each.endpoint.name, otherEnd(link, each).endpoint.name);
    const check = (): void => {
      if (each.state !== "open" || each.silentSince !== since) return;
      if (each.endpoint.state === "paused") return timeline.after(PING_INTERVAL_MICROS, check); // A paused process does not time out.
      if (each.isRelaxed && timeline.now() - since < RELAXED_TIMEOUT_MICROS)
        return timeline.after(PING_INTERVAL_MICROS, check);
      reportFault("silent", link, each, new Uint8Array(0));
      end(link, each, "silent");
    };
    timeline.after(IDLE_TIMEOUT_MICROS + randomBelow(stream, PING_INTERVAL_MICROS), check);
  }

  function resumeKeepalive(link: SimConnection, each: ConnectionEnd): void {
    if (!each.isRelaxed) return;
    each.isRelaxed = false;
    if (each.silentSince === null) return;
    each.silentSince = null;
    startIdleTimeout(link, each);
  }

  function flush(link: SimConnection, each: ConnectionEnd): void {
    if (each.flushing) return;
    each.flushing = true;
    const stream = draws.next("flush", each.endpoint.name, otherEnd(link, each).endpoint.name);
    timeline.after(RETRANSMIT_MICROS + randomBelow(stream, SECOND), () => {
      each.flushing = false;
      if (each.state !== "open" || !canDeliver(link, each)) return;
      each.isMtuBlocked = false;
      for (const bytes of each.held.splice(0)) each.endpoint.handler.frame(each.conn, bytes);
    });
  }

  /**
   * Calls `use` with the end at `a` of each open connection from `a` to `b`, and returns their number. `*` matches any
   * host.
   */
  function forEachBetween(
    a: string,
    b: string,
    use: (link: SimConnection, each: ConnectionEnd) => void,
  ): number {
    const found = [...links].flatMap((link) =>
      [link.dialler, link.acceptor]
        .filter((each) => each.state === "open" && matchesHost(a, each.endpoint.name))
        .filter((each) => matchesHost(b, otherEnd(link, each).endpoint.name))
        .map((each) => ({ link, each })),
    );
    for (const { link, each } of found) use(link, each);
    return found.length;
  }

  return {
    dial,
    send,
    close(endpoint, conn) {
      const found = endOf(endpoint, conn);
      if (found !== undefined) end(found.link, found.end, "asked");
    },
    relaxKeepalive(endpoint, conn) {
      const found = endOf(endpoint, conn);
      if (found === undefined || found.end.silentSince !== null) return;
      found.link.dialler.isRelaxed = found.link.acceptor.isRelaxed = true;
    },
    drop(endpoint) {
      for (const { link, end: each } of ends.get(endpoint)?.values() ?? []) {
        const stream = draws.next("goodbye", endpoint.name, otherEnd(link, each).endpoint.name);
        each.closeReason = chance(stream, 1, 2) ? "closed" : "broken";
        end(link, each, null);
      }
      endpoint.accepted = 0;
      endpoint.incarnation += 1;
    },
    reset: (a, b) =>
      forEachBetween(a, b, (link, each) => {
        end(link, otherEnd(link, each), "broken");
        end(link, each, "broken");
      }),
    makeHalfOpen: (a, b) =>
      forEachBetween(a, b, (link, each) => {
        each.vanished = true;
        end(link, each, "broken");
      }),
    areConnected: (a, b) =>
      network.connects(a, b, "large") &&
      [...(linksAt.get(a) ?? [])].some(
        ({ dialler, acceptor }) =>
          [dialler.endpoint, acceptor.endpoint].includes(b) &&
          dialler.state === "open" &&
          acceptor.state === "open",
      ),
    dialledBy: (client) =>
      [...(linksAt.get(client) ?? [])].flatMap(
        ({ dialler, ofClient }) => (dialler.state === "open" && ofClient) || [],
      ),
    count: () => [...ends.values()].reduce((sum, each) => sum + each.size, 0),
  };
}

function otherEnd(link: SimConnection, end: ConnectionEnd): ConnectionEnd {
  return link.dialler === end ? link.acceptor : link.dialler;
}

function newEnd(endpoint: NetworkEndpoint, conn: ConnId): ConnectionEnd {
  return {
    endpoint,
    conn,
    state: "dialling",
    lastArrival: 0,
    held: [],
    readAt: 0,
    unread: 0,
    flushing: false,
    isMtuBlocked: false,
    silentSince: null,
    isRelaxed: false,
    closeReason: "closed",
    isClosePending: false,
    vanished: false,
  };
}

/** The kind of a frame follows its one-byte array header, and is 3 for a control frame of the `multiplex` feature. */
function isControlFrame(frame: Uint8Array): boolean {
  return frame[1] === 3;
}
