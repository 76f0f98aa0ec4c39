/**
 * Simulated connections, which deliver frames in order, subject to latency and bandwidth.
 *
 * Connections close for the same reasons as in `adapters/net/websocket.ts`: `silent` after 5 s without data or 3 s of
 * handshake, `broken` or `closed` when the other side goes away, and `refused` when no process is listening.
 *
 *   dialling --accepted--> open --> ended
 *
 * Each end has its own state, so a connection can be half-open. Packet loss delays a frame by a retransmission, but
 * never drops it. A partition holds frames back until it heals or an end times out.
 */
import { assert } from "../../kernel/assert.ts";
import type { CloseReason } from "../../kernel/event.ts";
import { answerTo } from "../../kernel/features/offer.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { below, chance } from "../../kernel/prng.ts";
import type { Crypto } from "../digest/crypto.ts";
import { receive, transmit } from "./lane.ts";
import { type Mishap, type Network, SMALL_BYTES, type Station, withFlippedBit } from "./network.ts";
import { type Proofs, proofsOf } from "./secrets.ts";
import type { Parcel } from "../digest/pieces.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const HANDSHAKE = 3 * SECOND;
const SILENCE = 5 * SECOND;
const BEAT = 1 * SECOND; // Interval between pings and between idle checks.
const PART = 100 * MILLISECOND; // Interval at which a client is notified of progress on a partly received frame.
const RETRANSMIT = 200 * MILLISECOND;
export const FRAME_HEADER_BYTES = 68;

type End = {
  readonly endpoint: Station;
  readonly conn: ConnId;
  state: "dialling" | "open" | "ended";
  /** Arrival time of the last frame sent to this end. `held` contains the frames that a partition is blocking. */
  lastArrival: number;
  held: Uint8Array[];
  /** Time at which the process reads the last frame that has arrived. */
  readAt: number;
  /** Number of frames that have arrived but have not been read yet. */
  unread: number;
  flushing: boolean;
  /** True if a large frame is stuck at an MTU black hole, which also blocks all later frames. */
  isMtuBlocked: boolean;
  /** Time since which nothing can arrive from the other end, or null if that end is responsive. */
  silentSince: number | null;
  /** The close reason that the other end sees after this end has closed. */
  closeReason: "closed" | "broken";
  isClosePending: boolean;
  /** True if this end disappeared silently, so that its host sends neither FIN nor RST. */
  vanished: boolean;
};

type Link = { readonly dialler: End; readonly acceptor: End };

export type LinkTable = {
  /** Opens a connection. With `tls`, it succeeds only if the server shares a cluster key. */
  dial(station: Station, conn: ConnId, address: Address, tls?: boolean): void;
  /** Sends a frame. `sent` is called when the frame has left the sender's uplink, if the connection is still open. */
  send(station: Station, conn: ConnId, bytes: Uint8Array, sent?: () => void): void;
  close(station: Station, conn: ConnId): void;
  /** Closes all connections of a process that has exited, without notifying that process. */
  drop(station: Station): void;
  /** Resets every connection between two hosts, notifying both ends. Returns the number of connections. */
  reset(a: string, b: string): number;
  /** Makes connections half-open: `a` loses its connections to `b`, and `b` is not notified. Returns their number. */
  makeHalfOpen(a: string, b: string): number;
  /** Returns true if the hosts have a connection that is open at both ends, and frames can pass in both directions. */
  areConnected(a: Station, b: Station): boolean;
  count(): number;
};

export function createLinkTable(
  network: Network,
  { pack, unpack }: Pick<Crypto, "pack" | "unpack">,
): LinkTable {
  const { timeline, draws } = network;
  const links = new Set<Link>();
  /** The connections of each endpoint, including those in which only the remote end is still open. */
  const linksAt = new Map<Station, Set<Link>>();
  const ends = new Map<Station, Map<ConnId, { readonly link: Link; readonly end: End }>>();
  network.onChange((station) => {
    if (station === null) for (const link of links) review(link);
    else for (const link of linksAt.get(station) ?? []) review(link);
  });

  function endOf(station: Station, conn: ConnId) {
    return ends.get(station)?.get(conn);
  }

  function setEnd(link: Link, end: End): void {
    const { endpoint: station, conn } = end;
    const known = ends.get(station);
    if (known === undefined) ends.set(station, new Map([[conn, { link, end }]]));
    else known.set(conn, { link, end });
  }

  function dial(station: Station, conn: ConnId, address: Address, tls: boolean): void {
    const target = network.endpointAt(address);
    const dialler = newEnd(station, conn);
    if (target === undefined) {
      const alone = { dialler, acceptor: dialler };
      setEnd(alone, dialler);
      return timeline.after(HANDSHAKE, () => fail(alone, dialler, "silent"));
    }
    const link: Link = { dialler, acceptor: newEnd(target, 0 as ConnId) };
    setEnd(link, dialler);
    const stream = draws.next("dial", station.name, target.name);
    const out = network.delay(network.ruleOf(station, target), stream);
    const back = network.delay(network.ruleOf(target, station), stream);
    const met = network.reaches(station, target);
    const offer = station.offer === "" ? undefined : station.offer;
    timeline.after(HANDSHAKE, () => fail(link, dialler, "silent"));
    timeline.after(out, () => {
      if (dialler.state !== "dialling" || !met || !network.reaches(station, target)) return;
      if (target.state === "off" || target.state === "paused") return;
      const proofs = proofsOf(station.secrets, target.secrets, tls, !station.listens);
      if (target.state === "closed" || !target.listens || proofs === null) {
        if (!network.reaches(target, station)) return;
        return timeline.after(back, () => fail(link, dialler, "refused"));
      }
      accept(link, target, back, offer, proofs);
    });
  }

  function accept(
    link: Link,
    target: Station,
    back: number,
    offer: string | undefined,
    { ofDialler, ofAcceptor }: Proofs,
  ): void {
    const { dialler } = link;
    const { endpoint: station } = dialler;
    target.accepted += 1;
    station.ports += 1;
    const acceptor: End = { ...newEnd(target, (target.accepted * 2) as ConnId), state: "open" };
    const open: Link = { dialler, acceptor };
    setEnd(open, acceptor);
    setEnd(open, dialler);
    links.add(open);
    for (const at of [station, target]) linksAt.set(at, (linksAt.get(at) ?? new Set()).add(open));
    const host = station.address.slice(0, station.address.lastIndexOf(":"));
    const port = 32_768 + (station.ports % 28_000);
    target.handler.opened(acceptor.conn, `${host}:${port}` as Address, "accepted", offer, ofDialler);
    const answer = answerTo(offer, target.offer) ?? undefined;
    timeline.after(back, () => {
      if (dialler.state !== "dialling" || !network.reaches(target, station)) return;
      dialler.state = "open";
      station.handler.opened(dialler.conn, target.address, "dialled", answer, ofAcceptor);
      for (const frame of dialler.held.splice(0)) station.handler.frame(dialler.conn, frame);
      review(open);
    });
    review(open);
  }

  /** Fails a connection attempt, unless it has already completed. */
  function fail(link: Link, dialler: End, why: CloseReason): void {
    if (dialler.state !== "dialling") return;
    end(endOf(dialler.endpoint, dialler.conn)?.link ?? link, dialler, why);
  }

  /** Closes one end and notifies its process. `why` is null if the process has exited. */
  function end(link: Link, gone: End, why: CloseReason | null): void {
    if (gone.state === "ended") return;
    gone.state = "ended";
    gone.held = [];
    ends.get(gone.endpoint)?.delete(gone.conn);
    if (link.dialler.state === "ended" && link.acceptor.state === "ended") {
      links.delete(link);
      for (const each of [link.dialler, link.acceptor]) linksAt.get(each.endpoint)?.delete(link);
    }
    if (why !== null) {
      const { endpoint: station, conn } = gone;
      const { incarnation: lives } = station;
      timeline.after(0, () => {
        if (station.incarnation === lives) station.handler.closed(conn, why);
      });
    }
    if (links.has(link)) review(link);
  }

  function send(station: Station, conn: ConnId, bytes: Uint8Array, told?: () => void): void {
    const found = endOf(station, conn);
    if (found === undefined || found.end.state !== "open") return;
    const { link, end: from } = found;
    const to = other(link, from);
    const rule = network.ruleOf(station, to.endpoint);
    const stream = station.frames.next(to.endpoint.index, to.endpoint.name);
    const again = chance(stream, rule.loss.hits, rule.loss.outOf);
    const delay = network.delay(rule, stream);
    const begun = Math.max(timeline.now(), station.up.freeAt) + delay;
    const left = transmit(station.up, timeline.now(), bytes.length + FRAME_HEADER_BYTES);
    const slow = rule.tail.hits > 0 && chance(stream, rule.tail.hits, rule.tail.outOf);
    const slowness = slow ? below(stream, rule.long + 1) : 0;
    const travelled = left + delay + slowness + (again ? RETRANSMIT : 0);
    const arrival = Math.max(to.lastArrival, to.endpoint.turns.handledAt(travelled));
    to.lastArrival = arrival;
    // Report network faults only if a process exists that could receive the frame.
    const heard = to.state !== "ended" && (to.endpoint.state === "up" || to.endpoint.state === "paused");
    const say = (kind: Mishap["kind"]): void => {
      if (heard) network.reportFault({ kind, what: "frame", from: station, to: to.endpoint, bytes });
    };
    if (again) say("retransmit");
    if (slow) say("tail");
    let sent = bytes;
    if (bytes.length > 0 && chance(stream, rule.flip.hits, rule.flip.outOf)) {
      sent = withFlippedBit(bytes, below(stream, bytes.length * 8));
      say("flip");
    }
    carry(link, to, pack(sent), arrival);
    if (!to.endpoint.listens && arrival > begun + PART) tellParts(link, to, begun, arrival);
    if (told !== undefined) tell(from, left, told);
  }

  /**
   * Schedules the arrival of a frame. This and `tell` are separate from `send`, so that their closures do not retain
   * the frame's bytes.
   */
  function carry(link: Link, to: End, parcel: Parcel, arrival: number): void {
    to.endpoint.turns.at(arrival, () => arrive(link, to, parcel));
  }

  function tellParts(link: Link, to: End, begun: number, arrival: number): void {
    for (let at = begun + PART; at < arrival; at += PART)
      timeline.at(Math.ceil(at), () => {
        if (to.state === "open" && canTravel(link, to)) to.endpoint.handler.arriving?.(to.conn);
      });
  }

  function tell(from: End, left: number, told: () => void): void {
    timeline.at(left, () => {
      if (from.state === "open") told();
    });
  }

  function arrive(link: Link, to: End, parcel: Parcel): void {
    if (to.state === "ended") return;
    if (
      parcel.length > SMALL_BYTES &&
      !to.isMtuBlocked &&
      !network.reaches(other(link, to).endpoint, to.endpoint, "large")
    ) {
      to.isMtuBlocked = true;
      network.reportFault({
        kind: "mtu",
        what: "frame",
        from: other(link, to).endpoint,
        to: to.endpoint,
        bytes: unpack(parcel),
      });
      if (to.state === "open") watchSilence(link, to);
    }
    if (to.state === "dialling" || to.held.length > 0 || !canTravel(link, to)) {
      const bytes = unpack(parcel);
      const from = other(link, to).endpoint;
      if (to.state === "open") network.reportFault({ kind: "held", what: "frame", from, to: to.endpoint, bytes });
      to.held.push(bytes);
      return;
    }
    const { up } = other(link, to).endpoint;
    const taken = receive(to.endpoint.down, up, timeline.now(), parcel.length + FRAME_HEADER_BYTES);
    // A process that is slow to read still receives every frame in order.
    to.readAt = Math.max(to.readAt, taken, to.endpoint.stalledUntil);
    if (to.unread === 0 && to.readAt === timeline.now()) return to.endpoint.handler.frame(to.conn, unpack(parcel));
    to.unread += 1;
    timeline.at(to.readAt, () => {
      to.unread -= 1;
      if (to.state === "open") to.endpoint.handler.frame(to.conn, unpack(parcel));
    });
  }

  function canTravel(link: Link, to: End): boolean {
    return network.reaches(other(link, to).endpoint, to.endpoint, to.isMtuBlocked ? "large" : "connections");
  }

  /** Re-evaluates a connection after a change: starts idle timeouts, propagates closes, and delivers held frames. */
  function review(link: Link): void {
    for (const each of [link.dialler, link.acceptor]) {
      if (each.state !== "open") continue;
      const peer = other(link, each);
      const { state } = peer.endpoint;
      const reached = canTravel(link, each);
      if (peer.state === "ended" && reached && state !== "off" && !peer.vanished) part(link, each, peer);
      if (peer.state === "ended" || state === "off" || state === "paused" || !reached) {
        watchSilence(link, each);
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
  function part(link: Link, each: End, peer: End): void {
    if (each.isClosePending) return;
    each.isClosePending = true;
    const stream = draws.next("part", peer.endpoint.name, each.endpoint.name);
    const delay = network.delay(network.ruleOf(peer.endpoint, each.endpoint), stream);
    const late = each.silentSince === null ? 0 : below(stream, BEAT);
    timeline.at(Math.max(each.lastArrival, timeline.now() + delay + late), () => {
      each.isClosePending = false;
      if (each.state !== "open" || peer.endpoint.state === "off") return;
      if (network.reaches(peer.endpoint, each.endpoint)) end(link, each, peer.closeReason);
    });
  }

  function watchSilence(link: Link, each: End): void {
    if (each.silentSince !== null) return;
    const since = timeline.now();
    each.silentSince = since;
    const stream = draws.next("silence", each.endpoint.name, other(link, each).endpoint.name);
    const check = (): void => {
      if (each.state !== "open" || each.silentSince !== since) return;
      if (each.endpoint.state === "paused") return timeline.after(BEAT, check); // A paused process does not time out.
      const { endpoint: from } = other(link, each);
      network.reportFault({ kind: "silent", what: "frame", from, to: each.endpoint, bytes: new Uint8Array(0) });
      end(link, each, "silent");
    };
    timeline.after(SILENCE + below(stream, BEAT), check);
  }

  function flush(link: Link, each: End): void {
    if (each.flushing) return;
    each.flushing = true;
    const stream = draws.next("flush", each.endpoint.name, other(link, each).endpoint.name);
    timeline.after(RETRANSMIT + below(stream, SECOND), () => {
      each.flushing = false;
      if (each.state !== "open" || !canTravel(link, each)) return;
      each.isMtuBlocked = false;
      for (const bytes of each.held.splice(0)) each.endpoint.handler.frame(each.conn, bytes);
    });
  }

  /**
   * Calls `use` with the end at `a` of each open connection from `a` to `b`, and returns their number. `*` matches any
   * host.
   */
  function between(a: string, b: string, use: (link: Link, each: End) => void): number {
    const found = [...links].flatMap((link) =>
      [link.dialler, link.acceptor]
        .filter((each) => isAt(each, a) && isAt(other(link, each), b) && each.state === "open")
        .map((each) => ({ link, each })),
    );
    for (const { link, each } of found) use(link, each);
    return found.length;
  }

  return {
    dial(station, conn, address, tls = false) {
      assert(endOf(station, conn) === undefined, "a connection ID is never reused");
      dial(station, conn, address, tls);
    },
    send,
    close(station, conn) {
      const found = endOf(station, conn);
      if (found !== undefined) end(found.link, found.end, "asked");
    },
    drop(station) {
      for (const { link, end: each } of ends.get(station)?.values() ?? []) {
        const stream = draws.next("goodbye", station.name, other(link, each).endpoint.name);
        each.closeReason = chance(stream, 1, 2) ? "closed" : "broken";
        end(link, each, null);
      }
      station.accepted = 0;
      station.incarnation += 1;
    },
    reset: (a, b) =>
      between(a, b, (link, each) => {
        end(link, other(link, each), "broken");
        end(link, each, "broken");
      }),
    makeHalfOpen: (a, b) =>
      between(a, b, (link, each) => {
        each.vanished = true;
        end(link, each, "broken");
      }),
    areConnected: (a, b) =>
      network.reaches(a, b, "large") &&
      network.reaches(b, a, "large") &&
      [...(linksAt.get(a) ?? [])].some(
        ({ dialler, acceptor }) =>
          [dialler.endpoint, acceptor.endpoint].includes(b) &&
          dialler.state === "open" &&
          acceptor.state === "open",
      ),
    count: () => [...ends.values()].reduce((sum, each) => sum + each.size, 0),
  };
}

function other(link: Link, end: End): End {
  return link.dialler === end ? link.acceptor : link.dialler;
}

function isAt({ endpoint: station }: End, pattern: string): boolean {
  return pattern === "*" || pattern === station.name;
}

function newEnd(station: Station, conn: ConnId): End {
  return {
    endpoint: station,
    conn,
    state: "dialling",
    lastArrival: 0,
    held: [],
    readAt: 0,
    unread: 0,
    flushing: false,
    isMtuBlocked: false,
    silentSince: null,
    closeReason: "closed",
    isClosePending: false,
    vanished: false,
  };
}
