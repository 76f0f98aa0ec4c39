/**
 * Tracks connections and their outstanding RPC requests.
 *
 *   connection: dialling -> open -> closed
 *   request:    queued until the connection opens -> sent -> response | timeout | failure
 *
 * There is at most one outgoing connection per address, shared by all callers. A caller passes a tag with each request
 * and gets it back exactly once, with either a response or a failure. Addresses that fail are not dialled again until a
 * backoff has passed, which grows with each failure.
 *
 * As in ciruela 0.6.12, a response identifies its request only by ID, so responses may arrive in any order.
 */
import { assert } from "../core/base/assert.ts";
import { setNewest } from "../core/base/bounded-map.ts";
import type { Limits } from "../boundary/config.ts";
import type { Effect } from "../boundary/effect.ts";
import type { ConnSide, Event } from "../boundary/event.ts";
import type { PendingOperations } from "../boundary/pending-operations.ts";
import { type Feature, type Features, commonFeatures, supportsFeature } from "../core/features/feature.ts";
import { parseFeaturesHeader } from "../core/features/handshake-header.ts";
import type { Address, ConnId, MonoMs } from "../core/model/ids.ts";
import { encodeFrame } from "../core/wire/messages/frame-codec.ts";
import type { CompressedData, DataResponse } from "../core/wire/compression.ts";
import {
  BLOCKS_RESPONSE_BYTES_MAX,
  COMPRESSION_LEVEL_MAX,
  LONG_RESPONSE_BYTES_MAX,
} from "../core/wire/limits.ts";
import type { AuthProof } from "../boundary/security-mode.ts";
import type { Message, Request, RequestId } from "../core/wire/messages/message-types.ts";
import { TRACKED_FRAME_BYTES_MIN } from "./flow-control.ts";
import { createLinkEstimate, type LinkEstimate } from "./link-speed.ts";

type OutstandingRequest<Tag> = {
  readonly tag: Tag;
  readonly type: Request["type"];
  /** When the request was sent, or null if its response is not used to measure the link. */
  readonly sentAt: MonoMs | null;
  until: MonoMs;
  /** True once a compressed response has arrived. */
  isDecompressing: boolean;
  /** Set if the request has timed out, but its response is still wanted. */
  readonly isLate?: true;
};

/** A connection's state for `compression.ts`. */
type ConnCompression = {
  /** The levels that the remote side has asked of us, and that we have asked of it. */
  sendLevel: number;
  receiveLevel: number;
  /** True if the remote side has sent data that we could not decompress. */
  hasFailed: boolean;
  /** The arrival time of each incoming request that we have not responded to yet. */
  readonly arrivals: Map<RequestId, MonoMs>;
  readonly link: LinkEstimate;
};

/** A response whose data is being decompressed. */
type Decompression = {
  readonly conn: ConnId;
  readonly id: RequestId;
  readonly response: DataResponse;
  readonly compressed: CompressedData;
};

type Conn<Tag> = {
  readonly address: Address;
  readonly side: ConnSide;
  /** When the connection was accepted, or when we started dialling it. */
  readonly openedAt: MonoMs;
  open: boolean;
  /** How the remote side authenticated, or null if it did not. */
  proof: AuthProof | null;
  /** The protocol features that both sides support. Empty until the connection is open. */
  features: Features;
  /**
   * Frames queued while dialling. Index requests stay unencoded, because their form depends on the negotiated features.
   */
  readonly waiting: (Uint8Array | Message)[];
  readonly calls: Map<RequestId, OutstandingRequest<Tag>>;
  nextRequest: RequestId;
  /** The slowest recent response time, for `request-timeout.ts`. */
  slowestResponseMs: number;
  /** Number of calls to `takeIdleConnections` since we last sent a message. */
  idleRounds: number;
  /** Number of incoming requests that we have not responded to yet. */
  incomingRequests: number;
  /** Number of malformed frames received. A few are tolerated, but many indicate an attack. */
  malformedFrames: number;
  readonly compression: ConnCompression;
};

type DialBackoff = { count: number; failedAt: MonoMs; until: MonoMs };

export type ConnectionTable<Tag> = {
  readonly limits: Limits;
  /** The protocol features that we advertise. */
  readonly features: Features;
  readonly conns: Map<ConnId, Conn<Tag>>;
  readonly dialled: Map<Address, ConnId>;
  readonly failures: Map<Address, DialBackoff>;
  nextConn: number;
  /** Total number of outstanding requests on all connections. */
  calls: number;
  /** Until this time, requests that have timed out are still awaited, because other late responses are arriving. */
  backlogUntil: MonoMs;
  dialsInSecond: number;
  dialSecond: number;
  /** The responses that are being decompressed, and their total declared length. */
  readonly decompression: PendingOperations<Decompression> & { bytes: number };
};

/** Maximum number of addresses for which we remember a reconnection backoff. The oldest is evicted first. */
export const FAILURES_MAX = 4_096;
/** This many outgoing connections stay open while idle, which covers the neighbours of a small download. */
const IDLE_CONNECTIONS_MAX = 8;
const IDLE_ROUNDS_MIN = 10;
/** The second round comes at least one interval after the last request, at about the time of the first ping. */
const RELAXED_AFTER_ROUNDS = 2;
/** A server that closes a connection this soon after the dial has refused it. */
const REFUSAL_MS = 1_000;
/** How long the response to a request is still awaited after its timeout, or after another late response. */
export const LATE_RESPONSE_MS = 80_000;
/** A connection is closed after this many malformed frames. */
export const MALFORMED_FRAMES_MAX = 8;

export function createConnectionTable<Tag>(limits: Limits, features: Features): ConnectionTable<Tag> {
  return {
    limits,
    features,
    conns: new Map(),
    dialled: new Map(),
    failures: new Map(),
    nextConn: 1,
    calls: 0,
    backlogUntil: 0 as MonoMs,
    dialsInSecond: 0,
    dialSecond: 0,
    decompression: { nextOp: 1, waiting: new Map(), bytes: 0 },
  };
}

/**
 * Returns the connection to `address`, dialling it if necessary. Returns null during backoff or above the dial rate
 * limit.
 */
export function connectionTo<Tag>(
  table: ConnectionTable<Tag>,
  address: Address,
  now: MonoMs,
  out: Effect[],
): ConnId | null {
  const known = table.dialled.get(address);
  if (known !== undefined) return known;
  if (!mayDial(table, address, now)) return null;
  const second = Math.floor(now / 1000);
  if (second !== table.dialSecond) {
    table.dialSecond = second;
    table.dialsInSecond = 0;
  }
  if (table.dialsInSecond >= table.limits.dialsPerSecond) return null;
  table.dialsInSecond += 1;
  const conn = table.nextConn as ConnId;
  table.nextConn += 2; // outgoing connections have odd IDs
  table.conns.set(conn, newConn(address, "dialled", false, now));
  table.dialled.set(address, conn);
  out.push({ kind: "dial", conn, address });
  return conn;
}

/**
 * Relaxes the keep-alive of outgoing connections that have become idle, and returns those to close, longest idle first.
 * Call it once per gossip round. A server must not accumulate a connection to each of its peers.
 * @param isNeeded  returns true for a connection on which notifications are awaited
 */
export function takeIdleConnections<Tag>(
  { conns, dialled }: ConnectionTable<Tag>,
  isNeeded: (id: ConnId) => boolean,
  relaxKeepalive: (id: ConnId) => void,
): readonly ConnId[] {
  const idle: { readonly id: ConnId; readonly rounds: number }[] = [];
  for (const id of dialled.values()) {
    const conn = conns.get(id);
    if (conn?.open !== true || conn.calls.size > 0 || isNeeded(id)) continue;
    conn.idleRounds += 1;
    // ciruela 0.6.12 sends no pings of its own, and would close the connection.
    if (conn.idleRounds === RELAXED_AFTER_ROUNDS && conn.features.length > 0) relaxKeepalive(id);
    if (conn.idleRounds >= IDLE_ROUNDS_MIN) idle.push({ id, rounds: conn.idleRounds });
  }
  return idle
    .sort((a, b) => b.rounds - a.rounds)
    .slice(0, Math.max(0, dialled.size - IDLE_CONNECTIONS_MAX))
    .map(({ id }) => id);
}

export function mayDial<Tag>(table: ConnectionTable<Tag>, address: Address, now: MonoMs): boolean {
  return now >= (table.failures.get(address)?.until ?? 0);
}

/** Shortens the current backoff of an address to `backoffMs`. */
export function shortenBackoff<Tag>(table: ConnectionTable<Tag>, address: Address, backoffMs: number): void {
  const backoff = table.failures.get(address);
  if (backoff !== undefined) backoff.until = Math.min(backoff.until, backoff.failedAt + backoffMs) as MonoMs;
}

export function handleConnOpened<Tag>(
  table: ConnectionTable<Tag>,
  { conn: id, address, side, offer, proof }: Extract<Event, { kind: "conn_open" }>,
  now: MonoMs,
  out: Effect[],
): void {
  const features = commonFeatures(table.features, parseFeaturesHeader(offer));
  if (side === "accepted") {
    table.conns.set(id, { ...newConn(address, side, true, now), features, proof: proof ?? null });
    return;
  }
  const conn = table.conns.get(id);
  if (conn === undefined) {
    out.push({ kind: "close", conn: id });
    return;
  }
  conn.open = true;
  conn.features = features;
  conn.proof = proof ?? null;
  table.failures.delete(conn.address);
  for (const each of conn.waiting.splice(0))
    out.push(frameOf(id, "kind" in each ? encodeFrame(downgradeForPeer(conn, each)) : each));
}

/** Returns the maximum bytes of block data in one response on this connection, in either direction. */
export function responseBytesMaxOf<Tag>(table: ConnectionTable<Tag>, id: ConnId): number {
  return connSupports(table, id, "long-answers") ? LONG_RESPONSE_BYTES_MAX : BLOCKS_RESPONSE_BYTES_MAX;
}

/** Removes a closed connection and returns the tags of its outstanding requests, which have now failed. */
export function handleConnClosed<Tag>(table: ConnectionTable<Tag>, id: ConnId, now: MonoMs): readonly Tag[] {
  const conn = table.conns.get(id);
  if (conn === undefined) return [];
  table.conns.delete(id);
  table.calls -= conn.calls.size;
  if (table.dialled.get(conn.address) === id) table.dialled.delete(conn.address);
  if (conn.side === "dialled" && (!conn.open || conn.calls.size > 0)) countFailure(table, conn.address, now);
  return Array.from(conn.calls.values(), (call) => call.tag);
}

/**
 * Counts it as a failure that a server has closed a new connection before its first request, as it does after revoking our key.
 * Call it before `handleConnClosed`. A caller that keeps spare connections would otherwise dial again at once.
 */
export function backOffIfRefused<Tag>(table: ConnectionTable<Tag>, id: ConnId, now: MonoMs): void {
  const conn = table.conns.get(id);
  if (conn?.open === true && conn.nextRequest === 1 && now - conn.openedAt < REFUSAL_MS)
    countFailure(table, conn.address, now);
}

/** Prepares a connection for a client's next user. Returns the tags of our outstanding requests, which it will not answer. */
export function resetConn<Tag>(table: ConnectionTable<Tag>, id: ConnId): readonly Tag[] {
  const conn = table.conns.get(id);
  if (conn === undefined) return [];
  const tags = Array.from(conn.calls.values(), (call) => call.tag);
  table.calls -= tags.length;
  conn.calls.clear();
  conn.compression.sendLevel = conn.compression.receiveLevel = COMPRESSION_LEVEL_MAX;
  return tags;
}

/**
 * Sends a request. Returns false if the connection is closed or has reached its limit of outstanding requests.
 * @param now  the current time, if the response is to be used to measure the link
 */
export function sendRpcRequest<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  request: Request,
  until: MonoMs,
  tag: Tag,
  out: Effect[],
  now: MonoMs | null = null,
): boolean {
  const conn = table.conns.get(id);
  if (conn === undefined || isAtRequestLimit(table, id)) return false;
  const number = conn.nextRequest;
  conn.nextRequest += 1;
  conn.calls.set(number, {
    tag,
    type: request.type,
    sentAt: conn.open ? now : null,
    until,
    isDecompressing: false,
  });
  table.calls += 1;
  sendRpcMessage(table, id, { kind: "request", id: number, request }, out);
  return true;
}

/** Returns true if the connection has reached its limit of outstanding requests. */
export function isAtRequestLimit<Tag>({ conns, limits }: ConnectionTable<Tag>, id: ConnId): boolean {
  return (conns.get(id)?.calls.size ?? 0) >= limits.requestsPerConnMax;
}

/**
 * Sends a message. Returns the bytes that flow control must track until they are sent, which is 0 for a small frame.
 */
export function sendRpcMessage<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  message: Message,
  out: Effect[],
): number {
  const conn = table.conns.get(id);
  if (conn === undefined) return 0;
  conn.idleRounds = 0;
  const bytes = encodeFrame(downgradeForPeer(conn, message));
  if (message.kind === "response" && supportsFeature(conn, "compression"))
    conn.compression.arrivals.delete(message.id);
  const asksIndex = message.kind === "request" && message.request.type === "GetIndex";
  if (conn.open) out.push(asksIndex ? { ...frameOf(id, bytes), asksIndex } : frameOf(id, bytes));
  else conn.waiting.push(asksIndex ? message : bytes);
  return isTracked(bytes) ? bytes.length : 0;
}

/**
 * If the remote side does not support the `index-differences` feature, turns a request for an index delta into a
 * request for the whole index.
 */
function downgradeForPeer<Tag>(conn: Conn<Tag>, message: Message): Message {
  if (message.kind !== "request" || supportsFeature(conn, "index-differences")) return message;
  const { request } = message;
  if (request.type === "GetIndexAt")
    return { ...message, request: { type: request.type, path: request.path } };
  if (request.type !== "GetIndex") return message;
  return { ...message, request: { type: request.type, image: request.image, hint: request.hint } };
}

function frameOf(conn: ConnId, bytes: Uint8Array): Extract<Effect, { kind: "send_frame" }> {
  return { kind: "send_frame", conn, bytes, told: isTracked(bytes) };
}

function isTracked(bytes: Uint8Array): boolean {
  return bytes.length >= TRACKED_FRAME_BYTES_MIN;
}

/** Completes a request and returns its tag, or null if no request with this ID is outstanding. */
export function completeRpcRequest<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  request: RequestId,
): Tag | null {
  const conn = table.conns.get(id);
  const call = conn?.calls.get(request);
  if (conn === undefined || call === undefined) return null;
  conn.calls.delete(request);
  table.calls -= 1;
  return call.tag;
}

/**
 * Removes the requests that have timed out and returns their tags. Late responses to them are ignored.
 * @param lateTagOf  returns a second tag for a request whose late response is still wanted. The request then stays
 *   outstanding under that tag for `LATE_RESPONSE_MS`.
 */
export function expireRpcRequests<Tag>(
  table: ConnectionTable<Tag>,
  now: MonoMs,
  lateTagOf?: (tag: Tag) => Tag | null,
): readonly Tag[] {
  const tags: Tag[] = [];
  if (table.calls === 0) return tags;
  for (const conn of table.conns.values()) {
    for (const [request, call] of conn.calls) {
      if (call.isLate && call.until < table.backlogUntil) call.until = table.backlogUntil;
      if (now < call.until) continue;
      tags.push(call.tag);
      const tag = lateTagOf?.(call.tag) ?? null;
      if (tag === null) {
        conn.calls.delete(request);
        table.calls -= 1;
      } else
        conn.calls.set(request, { ...call, tag, isLate: true, until: (now + LATE_RESPONSE_MS) as MonoMs });
    }
  }
  return tags;
}

/**
 * Extends the deadlines of all outstanding requests on a connection. Called while a large response is arriving, because
 * their responses are queued behind it.
 */
export function extendRequestDeadlines<Tag>(table: ConnectionTable<Tag>, id: ConnId, until: MonoMs): void {
  for (const call of table.conns.get(id)?.calls.values() ?? []) call.until = until;
}

export function hasOutstandingRequests<Tag>(table: ConnectionTable<Tag>): boolean {
  return table.calls > 0;
}

/**
 * Counts an incoming request. Returns false if the remote side already has too many requests waiting for our response.
 */
export function beginIncomingRequest<Tag>(table: ConnectionTable<Tag>, id: ConnId): boolean {
  const conn = table.conns.get(id);
  if (conn === undefined || conn.incomingRequests >= table.limits.requestsPerConnMax) return false;
  conn.incomingRequests += 1;
  return true;
}

export function endIncomingRequest<Tag>(table: ConnectionTable<Tag>, id: ConnId): void {
  const conn = table.conns.get(id);
  if (conn === undefined) return;
  assert(conn.incomingRequests > 0, "each incoming request is completed only once");
  conn.incomingRequests -= 1;
}

/** Counts a malformed frame, and closes the connection when it reaches `MALFORMED_FRAMES_MAX`. */
export function countMalformedFrame<Tag>(table: ConnectionTable<Tag>, id: ConnId, out: Effect[]): void {
  const conn = table.conns.get(id);
  if (conn === undefined) return;
  conn.malformedFrames += 1;
  if (conn.malformedFrames === MALFORMED_FRAMES_MAX) out.push({ kind: "close", conn: id });
}

export function isConnOpen<Tag>(table: ConnectionTable<Tag>, id: ConnId): boolean {
  return table.conns.get(id)?.open === true;
}

/**
 * Returns true if both sides of the connection support `feature`. Always false while dialling, so that queued frames
 * only use the protocol of ciruela 0.6.12.
 */
export function connSupports<Tag>(table: ConnectionTable<Tag>, id: ConnId, feature: Feature): boolean {
  return supportsFeature(table.conns.get(id), feature);
}

/** Returns how the remote side of a connection authenticated, or null if it did not. */
export function proofOf<Tag>(table: ConnectionTable<Tag>, id: ConnId): AuthProof | null {
  return table.conns.get(id)?.proof ?? null;
}

/** Returns true if we have outstanding requests on this connection, so that a response is expected. */
export function awaitsResponse<Tag>(table: ConnectionTable<Tag>, id: ConnId): boolean {
  return (table.conns.get(id)?.calls.size ?? 0) > 0;
}

function countFailure<Tag>(table: ConnectionTable<Tag>, address: Address, now: MonoMs): void {
  const count = (table.failures.get(address)?.count ?? 0) + 1;
  const { retryMs, retryMsMax } = table.limits;
  const until = (now + Math.min(retryMsMax, retryMs * count)) as MonoMs;
  setNewest(table.failures, address, { count, failedAt: now, until }, FAILURES_MAX);
}

function newConn<Tag>(address: Address, side: ConnSide, open: boolean, openedAt: MonoMs): Conn<Tag> {
  const initial = {
    features: [],
    proof: null,
    waiting: [],
    calls: new Map(),
    nextRequest: 1,
    slowestResponseMs: 0,
    idleRounds: 0,
    incomingRequests: 0,
    malformedFrames: 0,
    compression: {
      sendLevel: COMPRESSION_LEVEL_MAX,
      receiveLevel: COMPRESSION_LEVEL_MAX,
      hasFailed: false,
      arrivals: new Map(),
      link: createLinkEstimate(openedAt),
    },
  };
  return { address, side, openedAt, open, ...initial };
}
