/**
 * Reader: the client state machine that reads the image at a virtual path. It fetches the index, and optionally one
 * file, the whole tree, or blocks on demand. Like a node, it consumes events and returns effects.
 *
 *   resolving -> requesting (index, listing, mtimes) -> fetching blocks -> finishing (trees only) -> done | failed
 *
 * Everything that a server sends is verified: the index against its ID, the ID against the server's listing, the
 * listing's signature against the known keys, and each block against the index.
 *
 * Servers are tried one at a time: first the user's entry points, then a few of the peers that they report. The reader
 * moves on when a server fails, sends invalid data or has no image. `reader/patience.ts` handles unresponsive servers.
 *
 * By contrast, the 0.6.12 client verifies nothing and has no timeout.
 */
import { arrivingIn } from "./arriving.ts";
import type { Effect } from "../effect.ts";
import type { CloseReason, Event } from "../event.ts";
import { type ConnId, type MonoMs, type Now, type OpId, type VPath, nameOf, parentOf } from "../ids.ts";
import { type Page, pageOf } from "../page.ts";
import { shuffle } from "../prng.ts";
import {
  answerOf,
  begin,
  digestedBlock,
  openForBlocks,
  partAnswered,
  planBlocks,
  received,
  renewed,
  succeed,
  tellProgress,
  TICK_MS,
  wakeBlocks,
  wantBlocks,
  writtenBlock,
  askLater,
} from "./reader/fetching.ts";
import { wakeResting } from "./reader/slots.ts";
import { heardFrom, lineClosed, refuseAll } from "./reader/givers.ts";
import { lookedUp, lookUp, lookUpGiven, named } from "./reader/others.ts";
import { answerCame, askSilentAgain, awaitsOnlyServer, leaveSilent } from "./reader/patience.ts";
import {
  dropWhenStill,
  end,
  type Found,
  giveUp,
  type Newer,
  type Origin,
  type ReaderConfig,
  type Reading,
  type ReaderState,
  stopped,
  type Tag,
  type Waiting,
} from "./reader/state.ts";
import { takeTimes } from "./reader/times.ts";
import { answered, ask, closed, connectionTo, expire, opened, prolong, speaks } from "../rpc/links.ts";
import { MAY_NOT_READ } from "../security.ts";
import { uploadPayload } from "../signature/payload.ts";
import { checksBy, signedBy } from "../signature/signers.ts";
import type { DiskResult } from "../storage/request.ts";
import { type Rank, type Version, versionOf } from "../catalog/version.ts";
import { decodeFrame } from "../wire/frame.ts";
import { type Hosts, isPassing, type Request, type Response } from "../wire/message.ts";
import type { Listing, SignedState } from "../wire/signed-state.ts";
import { operation, takeWaiting } from "../operations.ts";

export type { Rank } from "../catalog/version.ts";
export type { SignedBy, Signers } from "../signature/signers.ts";
export { checksBy, signedBy, uploadPayload };
export {
  ANSWER_MS,
  createReader,
  type Origin,
  type Reading,
  type ReaderConfig,
  type ReaderState,
  type ReadingCode,
  type Wanted,
} from "./reader/state.ts";

/** Delay before we retry servers that failed because they may have been switching versions. */
const AGAIN_MS = 500;

const ENDED_WORDS: Readonly<Record<Exclude<CloseReason, "silent">, string>> = {
  refused: "the connection was refused",
  closed: "the server closed the connection",
  broken: "the connection was lost",
  asked: "the client closed the connection",
};

/** Returns the reader's result, or null until it has stopped. */
export function readingOf(state: ReaderState): Reading | null {
  return state.result;
}

export type Opened = Pick<Found, "index" | "text" | "origin"> & Pick<ReaderState, "times">;

/** Returns the version that a long-lived reader has opened, or null until it has emitted the `ready` effect. */
export function openedBy({ blockSources: givers, found, times }: ReaderState): Opened | null {
  if (givers === null || found === null) return null;
  const { index, text, origin } = found;
  return { index, text, origin, times };
}

export function wakeAt(state: ReaderState): MonoMs {
  return state.tickAt;
}

export function step(state: ReaderState, event: Event, now: Now): readonly Effect[] {
  const out: Effect[] = [];
  if (state.result !== null) return out;
  handle(state, event, now, out);
  if (state.pendingResult === null) plan(state, now, out);
  return out;
}

function handle(state: ReaderState, event: Event, now: Now, out: Effect[]): void {
  switch (event.kind) {
    case "wake":
      return wake(state, now, out);
    case "resolved": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind !== "resolve") return;
      state.resolving -= 1;
      if (state.blockSources !== null) state.tickAt = now.mono; // blocks may be waiting for an address
      if (waiting.isDiscovered) return lookedUp(state, event.addresses);
      for (const address of event.addresses) state.initial.add(address);
      state.untried.push(...shuffle(state.prng, event.addresses));
      if (event.addresses.length === 0 && state.blockSources === null)
        state.failures.push({ code: "unreachable", detail: "the host name does not resolve" });
      return;
    }
    case "conn_open":
      if (state.blockSources !== null) heardFrom(state.blockSources, event.conn, now);
      opened(state.links, event, now.mono, out);
      if (event.conn === state.conn) request(state, event.conn, indexRequest(state), "index", now, out);
      return;
    case "conn_closed":
      if (state.blockSources !== null) return lineClosed(state, state.blockSources, event.conn, now);
      if (event.conn === state.conn && state.mtimeFetch === null) {
        if (event.why === "silent") leaveSilent(state, out);
        else giveUp(state, "unreachable", ENDED_WORDS[event.why], out);
      }
      closed(state.links, event.conn, now.mono);
      if (event.conn === state.mtimeFetch?.conn) openForBlocks(state, now, out);
      return;
    case "arriving":
      if (state.blockSources !== null) heardFrom(state.blockSources, event.conn, now);
      return prolong(state.links, event.conn, (now.mono + state.limits.requestMs) as MonoMs);
    case "frame":
      if (state.pendingResult === null) frame(state, event.conn, event.bytes, now, out);
      return;
    case "disk_done":
      return diskDone(state, event.op, event.result, now, out);
    case "digested": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind === "block") digestedBlock(state, waiting, event.digest, now, out);
      return;
    }
    case "verified": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind !== "verify" || waiting.conn !== state.conn) return;
      return listed(state, waiting.conn, waiting, event.holds, now, out);
    }
    case "http_got": {
      const waiting = takeWaiting(state, event.op);
      if (waiting?.kind !== "arriving" || waiting.conn !== state.conn) return;
      return arriving(state, waiting.conn, waiting.listed, pageOf(event.body), now, out);
    }
    case "want_blocks":
      return wantBlocks(state, event, now);
    case "stop":
      if (state.blockSources !== null) refuseAll(state, out);
      return end(state, { ok: false, code: "stopped", detail: "" }, out);
    default:
      return;
  }
}

function wake(state: ReaderState, now: Now, out: Effect[]): void {
  if (!state.started) {
    state.started = true;
    const text = ownText(state.config);
    if (text === null) sumLast(state, out);
    if (text === null) lookUpGiven(state, out);
    else checkIndex(state, { kind: "check_own", text }, out);
  }
  state.tickAt = (now.mono + TICK_MS) as MonoMs;
  tellProgress(state, out);
  if (state.pendingResult !== null) return;
  if (state.blockSources !== null) return wakeBlocks(state, state.blockSources, now, out);
  if (state.mtimeFetch !== null && now.mono >= state.mtimeFetch.until) return openForBlocks(state, now, out);
  if (now.mono >= state.deadline && !state.finishing) return endLate(state, now, out);
  if (state.fetching !== null) wakeResting(state.fetching, now.mono);
  if (now.mono >= state.retryAt) state.untried.push(...state.retryQueue.splice(0));
  if (!awaitsOnlyServer(state, now)) leaveLate(state, now, out);
}

/** Abandons the current server if one of its responses is overdue. Returns true if it did. */
function leaveLate(state: ReaderState, now: Now, out: Effect[]): boolean {
  const isLate = expire(state.links, now.mono).some(({ conn }) => conn === state.conn);
  if (isLate) leaveSilent(state, out);
  return isLate;
}

/**
 * Ends the read at its deadline. If we were waiting for unresponsive servers, that is reported instead of the deadline.
 */
function endLate(state: ReaderState, now: Now, out: Effect[]): void {
  const isSilent = state.unresponsive.isRetrying || (awaitsOnlyServer(state, now) && leaveLate(state, now, out));
  end(state, failureOf(state, isSilent ? null : "deadline"), out);
}

/** Requests the blocks that are due, and connects to the next server if there is no current one. */
function plan(state: ReaderState, now: Now, out: Effect[]): void {
  planBlocks(state, now, out);
  if (state.pendingResult !== null || state.finishing || state.blockSources !== null) return;
  if (ownText(state.config) !== null || state.sums === "coming") return;
  while (state.conn === null) {
    const [address] = state.untried;
    if (address === undefined) {
      if (state.resolving > 0 || lookUp(state, out)) return;
      if (askSilentAgain(state, now)) {
        if (state.untried.length === 0) return;
        continue;
      }
      if (state.retryQueue.length === 0) return end(state, failureOf(state, null), out);
      if (now.mono >= state.retryAt) state.retryAt = (now.mono + AGAIN_MS) as MonoMs;
      return;
    }
    state.conn = connectionTo(state.links, address, now.mono, out);
    if (state.conn === null) return; // connection limit or backoff: retry later
    state.untried.shift();
  }
}

/** Returns the index text that the caller supplied, if any. Servers are then needed only for blocks. */
function ownText({ wanted }: ReaderConfig): Uint8Array | null {
  return wanted.kind === "blocks" ? (wanted.text ?? null) : null;
}

function checkIndex(
  state: ReaderState,
  waiting: Extract<Waiting, { kind: "check" | "check_own" }>,
  out: Effect[],
): void {
  const { text } = waiting;
  out.push({ kind: "disk", op: operation(state, waiting), request: { kind: "check_index", text } });
}

function sumLast(state: ReaderState, out: Effect[]): void {
  const { last: text } = state.config;
  if (text === undefined) return;
  state.sums = "coming";
  out.push({
    kind: "disk",
    op: operation(state, { kind: "sum" }),
    request: { kind: "sum_index", text },
  });
}

function indexRequest({ config: { path, version = null }, sums }: ReaderState): Request {
  const more = sums instanceof Uint8Array ? { sums } : {};
  return version === null
    ? { type: "GetIndexAt", path, ...more }
    : { type: "GetIndex", image: version, hint: path, ...more };
}

function indexCame(
  state: ReaderState,
  conn: ConnId,
  data: Uint8Array,
  isDifference: boolean,
  hosts: Hosts,
  out: Effect[],
): void {
  if (!isDifference) return checkIndex(state, { kind: "check", conn, text: data, hosts }, out);
  const { last: like } = state.config;
  if (like === undefined || state.sums === null)
    return giveUp(state, "index_invalid", "the server sent an index difference that was not requested", out);
  const op = operation(state, { kind: "join", conn, hosts });
  out.push({ kind: "disk", op, request: { kind: "join_index", like, difference: data } });
}

/** Requests the full index from the same server after a delta failed to apply, which a checksum collision can cause. */
function askForWhole(state: ReaderState, conn: ConnId, now: Now, out: Effect[]): void {
  state.sums = null;
  request(state, conn, indexRequest(state), "index", now, out);
}

function listingRequest({ links, config }: ReaderState, conn: ConnId, base: VPath): Request {
  const part = speaks(links, conn, "short-listings") ? { part: { name: nameOf(config.path) } } : {};
  return { type: "GetBaseDir", path: base, ...part };
}

function request(
  state: ReaderState,
  conn: ConnId,
  message: Request,
  what: Tag["what"],
  now: Now,
  out: Effect[],
): void {
  const until = (now.mono + state.limits.requestMs) as MonoMs;
  ask(state.links, conn, message, until, { conn, what }, out);
}

function frame(state: ReaderState, conn: ConnId, bytes: Uint8Array, now: Now, out: Effect[]): void {
  const decoded = decodeFrame(bytes);
  const about = decoded.ok ? decoded.message : decoded.about;
  if (about?.kind !== "response") return;
  const tag = answered(state.links, conn, about.id);
  if (tag === null || (conn !== state.conn && state.blockSources === null)) return;
  // Extend the deadlines of the other requests, because a rate-limited server works through its queue slowly.
  prolong(state.links, conn, (now.mono + state.limits.requestMs) as MonoMs);
  answerCame(state, tag, now);
  // Treat a malformed response as an error response, because the server will not send another one.
  const refusal: Response = { type: "Error", text: "invalid response" };
  const response = decoded.ok && decoded.message.kind === "response" ? decoded.message.response : refusal;
  if (state.blockSources === null) return answer(state, tag, response, now, out);
  heardFrom(state.blockSources, conn, now);
  answerOf(state, state.blockSources, tag, response, now, out);
}

function answer(
  state: ReaderState,
  { conn, what, blocks }: Tag,
  response: Response,
  now: Now,
  out: Effect[],
): void {
  if (blocks !== undefined) return partAnswered(state, conn, blocks, response, now, out);
  if (what === "listing") {
    // A server that cannot send a listing may still have sent a usable index.
    if (response.type === "GetBaseDir") return listing(state, conn, response.listing, now, out);
    return listed(state, conn, UNLISTED, [], now, out);
  }
  if (what === "times") {
    if (state.mtimeFetch !== null && !takeTimes(state, state.mtimeFetch, response, out))
      openForBlocks(state, now, out);
    return;
  }
  if (typeof what === "object") {
    const isListed =
      response.type === "GetBaseDir" &&
      stateIn(response.listing, state.config.path)?.image === state.found?.index.image;
    return giveUp(state, isListed ? "incomplete" : "gone", what.refusal, out);
  }
  if (response.type === "Error") {
    if (what === "index") {
      const isOfVersion = (state.config.version ?? null) !== null;
      const code = response.text === MAY_NOT_READ ? response.text : isOfVersion ? "gone" : "unreachable";
      return giveUp(state, code, response.text, out);
    }
    if (typeof what === "number" && isPassing(response.text)) return askLater(state, conn, [what], now);
    return blockRefused(state, conn, response.text, now, out);
  }
  if (what === "index" && response.type === "GetIndexAt") {
    const address = state.links.conns.get(conn)?.address;
    if (address !== undefined) named(state, address, response);
    if (response.data === null) return giveUp(state, "nothing_there", "", out);
    indexCame(state, conn, response.data, response.isDifference === true, response.hosts, out);
  } else if (what === "index" && response.type === "GetIndex") {
    indexCame(state, conn, response.data, response.isDifference === true, new Map(), out);
  } else if (typeof what === "number" && response.type === "GetBlock") {
    received(state, conn, what, response.data, now, out);
  } else {
    giveUp(state, "unreachable", "the response does not match the request", out);
  }
}

/**
 * Requests the listing after a block was refused, to find out whether the version was replaced or is incomplete there.
 */
function blockRefused(state: ReaderState, conn: ConnId, refusal: string, now: Now, out: Effect[]): void {
  const parent = parentOf(state.config.path);
  if (parent === null || !state.current) return;
  state.current = false;
  request(state, conn, listingRequest(state, conn, parent), { refusal }, now, out);
}

function diskDone(state: ReaderState, op: OpId, result: DiskResult, now: Now, out: Effect[]): void {
  const waiting = takeWaiting(state, op);
  if (waiting?.kind === "drop") return state.pendingResult === null ? renewed(state) : stopped(state, out);
  if (waiting?.kind === "block") {
    if (state.pendingResult !== null || state.isRestarting) return dropWhenStill(state, out);
    return writtenBlock(state, waiting, result, now, out);
  }
  if (waiting?.kind === "finish") {
    if (!result.ok) end(state, { ok: false, code: "local_disk", detail: result.detail }, out);
    else if (state.found !== null) succeed(state, state.found, null, out);
    return;
  }
  if (waiting?.kind === "check_own") return checkedOwn(state, waiting.text, result, now, out);
  if (waiting?.kind === "sum") {
    state.sums = result.ok && result.value.kind === "sums" ? result.value.sums : null;
    return;
  }
  if ((waiting?.kind !== "join" && waiting?.kind !== "check") || waiting.conn !== state.conn) return;
  if (waiting.kind === "join") {
    if (!result.ok || result.value.kind !== "bytes") return askForWhole(state, waiting.conn, now, out);
    return checkIndex(state, { ...waiting, kind: "check", text: result.value.bytes, isJoined: true }, out);
  }
  if (!result.ok && waiting.isJoined === true) return askForWhole(state, waiting.conn, now, out);
  if (!result.ok || result.value.kind !== "index")
    return giveUp(state, "index_invalid", result.ok ? "" : result.detail, out, waiting.text);
  const { text, hosts } = waiting;
  state.candidate = { index: result.value.index, text, hosts };
  const { version = null } = state.config;
  if (version !== null && version !== result.value.index.image)
    return giveUp(state, "index_invalid", "the server sent the index of a different version", out, text);
  if (version !== null) return listed(state, waiting.conn, UNLISTED, [], now, out);
  const parent = parentOf(state.config.path);
  if (parent === null) return listed(state, waiting.conn, UNLISTED, [], now, out);
  // The path has an image, so its parent is a base directory. Requesting any other listing would crash a 0.6.12 server.
  request(state, waiting.conn, listingRequest(state, waiting.conn, parent), "listing", now, out);
}

function checkedOwn(state: ReaderState, text: Uint8Array, result: DiskResult, now: Now, out: Effect[]): void {
  const index = result.ok && result.value.kind === "index" ? result.value.index : null;
  if (index !== null && index.image === state.config.version) {
    const hosts = new Map();
    const origin = { address: null, ...UNLISTED, signers: [], hosts };
    return begin(state, { index, text, hosts, origin }, now, out);
  }
  const detail = result.ok ? "the server sent the index of a different version" : result.detail;
  end(state, { ok: false, code: "index_invalid", detail, text }, out);
}

function stateIn(list: Listing, path: VPath): SignedState | undefined {
  return list.find(([name]) => name === nameOf(path))?.[1];
}

/**
 * Handles a listing. If it names a different image than the index, checks whether the server is downloading that image.
 */
function listing(state: ReaderState, conn: ConnId, list: Listing, now: Now, out: Effect[]): void {
  const signed = stateIn(list, state.config.path);
  const version = signed === undefined ? null : versionOf(signed);
  if (signed === undefined || version === null || signed.image === state.candidate?.index.image)
    return verify(state, conn, version, null, now, out);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined) return;
  const op = operation(state, { kind: "arriving", conn, listed: version });
  out.push({ kind: "http_get", op, address, path: "/downloading/" });
}

/**
 * Handles the `/downloading/` page. While a newer version downloads, we read the committed one, whose signatures it
 * lists.
 */
function arriving(
  state: ReaderState,
  conn: ConnId,
  rank: Rank,
  page: Page | null,
  now: Now,
  out: Effect[],
): void {
  const found = page === null ? null : arrivingIn(page, state.config.path);
  const isThere =
    found?.image === rank.image &&
    // A 0.6.12 server does not report the committed image, so we accept its index only if no signature is required.
    (found.committed === undefined
      ? !state.config.mustBeSigned
      : found.committed?.image === state.candidate?.index.image);
  if (!isThere) return giveUp(state, "not_as_listed", `lists ${rank.image}`, out);
  verify(
    state,
    conn,
    found.committed ? versionOf(found.committed) : null,
    { ...rank, hasSource: found.hasSource },
    now,
    out,
  );
}

function verify(
  state: ReaderState,
  conn: ConnId,
  version: Version | null,
  newer: Newer | null,
  now: Now,
  out: Effect[],
): void {
  const { config } = state;
  if (version === null) return listed(state, conn, { ...UNLISTED, arriving: newer }, [], now, out);
  const { timestamp, image, signatures } = version;
  out.push({
    kind: "verify",
    op: operation(state, { kind: "verify", conn, timestamp, signatures, arriving: newer }),
    checks: checksBy(config, uploadPayload(config.path, image, timestamp), signatures),
  });
}

/** Signature details to use when the server provides no listing entry for the image. */
const UNLISTED = { timestamp: null, signatures: [], arriving: null } as const;

/**
 * Checks the signature results against the trusted keys, and accepts the candidate index if they suffice.
 *
 * @param holds for each key in turn, one verification result per signature
 */
function listed(
  state: ReaderState,
  conn: ConnId,
  { timestamp, signatures, arriving: newer }: Pick<Origin, "timestamp" | "signatures" | "arriving">,
  holds: readonly boolean[],
  now: Now,
  out: Effect[],
): void {
  const { candidate, config } = state;
  const address = state.links.conns.get(conn)?.address;
  if (candidate === null || address === undefined) return;
  const { signers, expired } = signedBy(config, timestamp ?? 0, holds);
  if (config.mustBeSigned && signers.length === 0) {
    const late = "the version was signed after the key's expiry-time";
    return giveUp(
      state,
      "not_signed",
      expired.length > 0 ? late : "the version is not signed by a trusted key",
      out,
    );
  }
  const origin = { address, timestamp, signatures, signers, hosts: candidate.hosts, arriving: newer };
  begin(state, { ...candidate, origin }, now, out);
}

/** Error codes, most informative first. The reader reports the first one that any server produced. */
const TELLING = [
  "gone",
  "incomplete",
  "not_signed",
  "not_as_listed",
  "index_invalid",
  "may_not_read",
  "nothing_there",
] as const;

function failureOf(state: ReaderState, late: "deadline" | null): Reading {
  const { failures } = state;
  const telling = TELLING.find((code) => failures.some((each) => each.code === code)) ?? "unreachable";
  // Discovered servers are tried only after all entry points, so `nothing_there` is conclusive once we have reached
  // them.
  const isKnown =
    telling === "not_as_listed" ||
    telling === "gone" ||
    (telling === "nothing_there" && state.discovered.addresses.size > 0);
  const code = late !== null && !isKnown ? late : telling;
  const last = failures.findLast((each) => each.code === telling);
  const text = code === "index_invalid" ? last?.text : undefined;
  return { ok: false, code, detail: last?.detail ?? "no response", ...(text === undefined ? {} : { text }) };
}
