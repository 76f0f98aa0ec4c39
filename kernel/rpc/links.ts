/**
 * Connections and the requests that are open on them.
 *
 *   dialling -> open -> gone        a request: sent (or waiting for the opening) -> answered | expired | failed
 *
 * One outgoing connection an address, used for everything. A caller hands in a tag and gets it back once, with an
 * answer or a failure. Addresses that fail are left alone for a time that grows with the failures.
 *
 * An answer names its request by number alone, as in 0.6.12, so answers may come in any order.
 */
import { assert } from "../assert.ts";
import { setNewest } from "../bounded.ts";
import type { Limits } from "../config.ts";
import type { Effect } from "../effect.ts";
import type { ConnSide, Event } from "../event.ts";
import { type Feature, type Features, inCommon, speaksFeature } from "../features/feature.ts";
import { parseOffer } from "../features/offer.ts";
import type { Address, ConnId, MonoMs } from "../ids.ts";
import { encodeFrame } from "../wire/frame.ts";
import { BLOCKS_ANSWER_BYTES_MAX, LONG_ANSWER_BYTES_MAX } from "../wire/limits.ts";
import type { Proof } from "../security.ts";
import type { Message, Request, RequestId } from "../wire/message.ts";
import { TOLD_BYTES_MIN } from "./credit.ts";

type Call<Tag> = { readonly tag: Tag; until: MonoMs };

type Conn<Tag> = {
  readonly address: Address;
  readonly side: ConnSide;
  /** When it was accepted, or begun. */
  readonly openedAt: MonoMs;
  open: boolean;
  /** What the other side has proved; null: nothing. */
  proof: Proof | null;
  /** What both sides speak beyond 0.6.12; nothing before it is open. */
  features: Features;
  /** Frames for a connection that is being dialled; a question for an index gets its form when the features are known. */
  readonly waiting: (Uint8Array | Message)[];
  readonly calls: Map<RequestId, Call<Tag>>;
  nextRequest: RequestId;
  /** Requests of the other side that have no answer yet. */
  answering: number;
  /** Frames that were no message; a few are a mistake, many are an attack. */
  refusals: number;
};

type Failure = { count: number; until: MonoMs };

export type Links<Tag> = {
  readonly limits: Limits;
  /** What we offer. */
  readonly features: Features;
  readonly conns: Map<ConnId, Conn<Tag>>;
  readonly dialled: Map<Address, ConnId>;
  readonly failures: Map<Address, Failure>;
  nextConn: number;
  /** Of all connections together. */
  calls: number;
  dialsInSecond: number;
  dialSecond: number;
};

/** Addresses with a failure that are remembered; the oldest goes first. */
const FAILURES_MAX = 4_096;
/** Refused frames after which a connection is closed. */
export const REFUSALS_MAX = 8;

export function createLinks<Tag>(limits: Limits, features: Features): Links<Tag> {
  return {
    limits,
    features,
    conns: new Map(),
    dialled: new Map(),
    failures: new Map(),
    nextConn: 1,
    calls: 0,
    dialsInSecond: 0,
    dialSecond: 0,
  };
}

/** The connection to an address, dialled when there is none; null while the address is to be left alone. */
export function connectionTo<Tag>(
  links: Links<Tag>,
  address: Address,
  now: MonoMs,
  out: Effect[],
): ConnId | null {
  const known = links.dialled.get(address);
  if (known !== undefined) return known;
  if (!mayDial(links, address, now)) return null;
  const second = Math.floor(now / 1000);
  if (second !== links.dialSecond) {
    links.dialSecond = second;
    links.dialsInSecond = 0;
  }
  if (links.dialsInSecond >= links.limits.dialsPerSecond) return null;
  links.dialsInSecond += 1;
  const conn = links.nextConn as ConnId;
  links.nextConn += 2; // odd numbers are ours
  links.conns.set(conn, newConn(address, "dialled", false, now));
  links.dialled.set(address, conn);
  out.push({ kind: "dial", conn, address });
  return conn;
}

export function mayDial<Tag>(links: Links<Tag>, address: Address, now: MonoMs): boolean {
  return now >= (links.failures.get(address)?.until ?? 0);
}

export function opened<Tag>(
  links: Links<Tag>,
  { conn: id, address, side, offer, proof }: Extract<Event, { kind: "conn_open" }>,
  now: MonoMs,
  out: Effect[],
): void {
  const features = inCommon(links.features, parseOffer(offer));
  if (side === "accepted") {
    links.conns.set(id, { ...newConn(address, side, true, now), features, proof: proof ?? null });
    return;
  }
  const conn = links.conns.get(id);
  if (conn === undefined) {
    out.push({ kind: "close", conn: id });
    return;
  }
  conn.open = true;
  conn.features = features;
  conn.proof = proof ?? null;
  links.failures.delete(conn.address);
  for (const each of conn.waiting.splice(0))
    out.push(frameOf(id, "kind" in each ? encodeFrame(asSpoken(conn, each)) : each));
}

/** Bytes of blocks that one answer on this connection may have, in either direction. */
export function answerBytesMax<Tag>(links: Links<Tag>, id: ConnId): number {
  return speaks(links, id, "long-answers") ? LONG_ANSWER_BYTES_MAX : BLOCKS_ANSWER_BYTES_MAX;
}

/** The tags of the requests that will have no answer. */
export function closed<Tag>(links: Links<Tag>, id: ConnId, now: MonoMs): readonly Tag[] {
  const conn = links.conns.get(id);
  if (conn === undefined) return [];
  links.conns.delete(id);
  links.calls -= conn.calls.size;
  if (links.dialled.get(conn.address) === id) links.dialled.delete(conn.address);
  if (conn.side === "dialled" && (!conn.open || conn.calls.size > 0)) countFailure(links, conn.address, now);
  return Array.from(conn.calls.values(), (call) => call.tag);
}

/** Sends a request; false when the connection is gone or has as many open as it may. */
export function ask<Tag>(
  links: Links<Tag>,
  id: ConnId,
  request: Request,
  until: MonoMs,
  tag: Tag,
  out: Effect[],
): boolean {
  const conn = links.conns.get(id);
  if (conn === undefined || isFull(links, id)) return false;
  const number = conn.nextRequest;
  conn.nextRequest += 1;
  conn.calls.set(number, { tag, until });
  links.calls += 1;
  send(links, id, { kind: "request", id: number, request }, out);
  return true;
}

/** As many requests are open on it as may be: an answer makes place for the next one. */
export function isFull<Tag>({ conns, limits }: Links<Tag>, id: ConnId): boolean {
  return (conns.get(id)?.calls.size ?? 0) >= limits.requestsPerConnMax;
}

/** Returns how many bytes of it are followed until they are sent: none of a short one. */
export function send<Tag>(links: Links<Tag>, id: ConnId, message: Message, out: Effect[]): number {
  const conn = links.conns.get(id);
  if (conn === undefined) return 0;
  const bytes = encodeFrame(asSpoken(conn, message));
  const asksIndex = message.kind === "request" && message.request.type === "GetIndex";
  if (conn.open) out.push(asksIndex ? { ...frameOf(id, bytes), asksIndex } : frameOf(id, bytes));
  else conn.waiting.push(asksIndex ? message : bytes);
  return isTold(bytes) ? bytes.length : 0;
}

/** A side without `index-differences` is asked for the whole index. */
function asSpoken<Tag>(conn: Conn<Tag>, message: Message): Message {
  if (message.kind !== "request" || speaksFeature(conn, "index-differences")) return message;
  const { request } = message;
  if (request.type === "GetIndexAt")
    return { ...message, request: { type: request.type, path: request.path } };
  if (request.type !== "GetIndex") return message;
  return { ...message, request: { type: request.type, image: request.image, hint: request.hint } };
}

function frameOf(conn: ConnId, bytes: Uint8Array): Extract<Effect, { kind: "send_frame" }> {
  return { kind: "send_frame", conn, bytes, told: isTold(bytes) };
}

function isTold(bytes: Uint8Array): boolean {
  return bytes.length >= TOLD_BYTES_MIN;
}

/** The tag of the request that this answers; null for an answer without an open request. */
export function answered<Tag>(links: Links<Tag>, id: ConnId, request: RequestId): Tag | null {
  const conn = links.conns.get(id);
  const call = conn?.calls.get(request);
  if (conn === undefined || call === undefined) return null;
  conn.calls.delete(request);
  links.calls -= 1;
  return call.tag;
}

/** Takes away the requests whose deadline has come; a later answer is ignored. */
export function expire<Tag>(links: Links<Tag>, now: MonoMs): readonly Tag[] {
  const tags: Tag[] = [];
  if (links.calls === 0) return tags;
  for (const conn of links.conns.values()) {
    for (const [request, call] of conn.calls) {
      if (now < call.until) continue;
      conn.calls.delete(request);
      links.calls -= 1;
      tags.push(call.tag);
    }
  }
  return tags;
}

/** A long answer comes on it: until that is here, no other can come. */
export function prolong<Tag>(links: Links<Tag>, id: ConnId, until: MonoMs): void {
  for (const call of links.conns.get(id)?.calls.values() ?? []) call.until = until;
}

export function hasCalls<Tag>(links: Links<Tag>): boolean {
  return links.calls > 0;
}

/** Counts a request of the other side; false when it has too many open. */
export function beginAnswer<Tag>(links: Links<Tag>, id: ConnId): boolean {
  const conn = links.conns.get(id);
  if (conn === undefined || conn.answering >= links.limits.requestsPerConnMax) return false;
  conn.answering += 1;
  return true;
}

export function endAnswer<Tag>(links: Links<Tag>, id: ConnId): void {
  const conn = links.conns.get(id);
  if (conn === undefined) return;
  assert(conn.answering > 0, "an answer ends once");
  conn.answering -= 1;
}

/** Counts a frame that was no message; closes the connection when there were too many. */
export function countRefusal<Tag>(links: Links<Tag>, id: ConnId, out: Effect[]): void {
  const conn = links.conns.get(id);
  if (conn === undefined) return;
  conn.refusals += 1;
  if (conn.refusals === REFUSALS_MAX) out.push({ kind: "close", conn: id });
}

export function isOpen<Tag>(links: Links<Tag>, id: ConnId): boolean {
  return links.conns.get(id)?.open === true;
}

/**
 * Whether a message of a feature may be sent on it: both sides offered that. Never while it is being dialled, so that what waits
 * for its opening is of 0.6.12.
 */
export function speaks<Tag>(links: Links<Tag>, id: ConnId, feature: Feature): boolean {
  return speaksFeature(links.conns.get(id), feature);
}

/** What the other side of it has proved; null: nothing. */
export function proofOf<Tag>(links: Links<Tag>, id: ConnId): Proof | null {
  return links.conns.get(id)?.proof ?? null;
}

/** Whether a response on it may be one to us. */
export function awaitsAnswer<Tag>(links: Links<Tag>, id: ConnId): boolean {
  return (links.conns.get(id)?.calls.size ?? 0) > 0;
}

function countFailure<Tag>(links: Links<Tag>, address: Address, now: MonoMs): void {
  const count = (links.failures.get(address)?.count ?? 0) + 1;
  const { retryMs, retryMsMax } = links.limits;
  const until = (now + Math.min(retryMsMax, retryMs * count)) as MonoMs;
  setNewest(links.failures, address, { count, until }, FAILURES_MAX);
}

function newConn<Tag>(address: Address, side: ConnSide, open: boolean, openedAt: MonoMs): Conn<Tag> {
  const none = {
    features: [],
    proof: null,
    waiting: [],
    calls: new Map(),
    nextRequest: 1,
    answering: 0,
    refusals: 0,
  };
  return { address, side, openedAt, open, ...none };
}
