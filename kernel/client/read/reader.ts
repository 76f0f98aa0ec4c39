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
 * moves on when a server fails, sends invalid data or has no image. `timeouts.ts` handles unresponsive servers.
 *
 * By contrast, the 0.6.12 client verifies nothing and has no timeout.
 */
import { parseReportedDownload } from "../survey/download-status.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { CloseReason, Event } from "../../boundary/event.ts";
import {
  type ConnId,
  type MonoMs,
  type Now,
  type OpId,
  type VPath,
  nameOf,
  parentOf,
} from "../../core/model/ids.ts";
import { type JsonPage, parseJsonPage } from "../../boundary/status/status-page-parser.ts";
import { shuffle } from "../../core/base/prng.ts";
import {
  handleSourceResponse,
  beginBlockFetch,
  handleBlockDigest,
  openForBlocks,
  handleBatchResponse,
  planBlockRequests,
  handleReceivedBlock,
  restartTreeFetch,
  completeRead,
  reportFetchProgress,
  READER_TICK_MS,
  retryStalledBlocks,
  queueDriverBlocks,
  handleBlockWritten,
  deferBlockRequests,
} from "./block-fetcher.ts";
import { requeueAfterBackoff } from "./block-queue.ts";
import { recordSourceActivity, handleSourceClosed, failOutstandingBlocks } from "./block-sources.ts";
import {
  addDiscoveredAddresses,
  resolveDiscoveredNames,
  resolveEntryPoints,
  queueReportedPeers,
} from "./discovery.ts";
import {
  extendResponseTimeout,
  retryUnresponsiveServer,
  awaitsOnlyServer,
  abandonUnresponsiveServer,
} from "./timeouts.ts";
import {
  deletePartialTreeWhenIdle,
  endRead,
  type VerifiedIndex,
  abandonCurrentServer,
  type IncomingVersion,
  type IndexOrigin,
  type ReaderConfig,
  type ReadResult,
  type ReaderState,
  stopReader,
  type ReaderRequestTag,
  type ReaderOperation,
} from "./state.ts";
import { beginQuorumRead, continueAfterQuorumRead, handleQuorumResponse } from "./quorum-read.ts";
import { storeMtimeBatch } from "./fetch-mtimes.ts";
import {
  completeRpcRequest,
  sendRpcRequest,
  handleConnClosed,
  connectionTo,
  expireRpcRequests,
  handleConnOpened,
  extendRequestDeadlines,
  connSupports,
} from "../../rpc/connections.ts";
import { handleDecompressed, receiveResponse, type ResponseOutcome } from "../../rpc/compression.ts";
import { bytesOfGivenBlocks } from "../../core/index/blocks/block-batch.ts";
import { MAY_NOT_READ } from "../../boundary/security-mode.ts";
import { uploadPayload } from "../../signatures/payload.ts";
import { signatureChecksFor, findSigners } from "../../signatures/signers.ts";
import type { DiskResult } from "../../storage/disk-requests.ts";
import { type VersionRank, type Version, versionOf } from "../../reconciliation/version.ts";
import { decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import {
  type Hosts,
  isTransientError,
  type Request,
  type RequestId,
  type Response,
} from "../../core/wire/messages/message-types.ts";
import type { Listing, SignedState } from "../../core/wire/signed-state.ts";
import { registerOperation, takeOperation } from "../../boundary/pending-operations.ts";

export type { VersionRank } from "../../reconciliation/version.ts";
export type { SignerMatches, TrustedSigners } from "../../signatures/signers.ts";
export { signatureChecksFor, findSigners, uploadPayload };
export {
  READ_RESPONSE_TIMEOUT_MS,
  createReader,
  type IndexOrigin,
  type ReadResult,
  type ReaderConfig,
  type ReaderState,
  type ReadErrorCode,
  type ReadTarget,
} from "./state.ts";
import { handleNamesChecked } from "./check-names.ts";

/** Delay before retrying a server whose error suggests that it was in the middle of switching versions. */
const RETRY_DELAY_MS = 500;

const CLOSE_MESSAGES: Readonly<Record<Exclude<CloseReason, "silent">, string>> = {
  refused: "the connection was refused",
  closed: "the server closed the connection",
  broken: "the connection was lost",
  asked: "the client closed the connection",
};

/** Returns the reader's result, or null until it has stopped. */
export function readResultOf(state: ReaderState): ReadResult | null {
  return state.result;
}

export type OpenedIndex = Pick<VerifiedIndex, "index" | "text" | "origin"> & Pick<ReaderState, "times">;

/** Returns the version that a mount's reader has opened, or null until the reader has emitted the `ready` effect. */
export function openedIndexOf({ blockSources, found, times }: ReaderState): OpenedIndex | null {
  if (blockSources === null || found === null) return null;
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
      return handleWake(state, now, out);
    case "resolved": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "resolve") return;
      state.resolving -= 1;
      if (state.blockSources !== null) state.tickAt = now.mono; // blocks may be waiting for an address
      if (pending.isDiscovered) return addDiscoveredAddresses(state, event.addresses);
      for (const address of event.addresses) state.initial.add(address);
      state.untried.push(...shuffle(state.prng, event.addresses));
      if (event.addresses.length === 0 && state.blockSources === null)
        state.failures.push({ code: "unreachable", detail: "the host name does not resolve" });
      return;
    }
    case "conn_open":
      if (state.blockSources !== null) recordSourceActivity(state.blockSources, event.conn, now);
      handleConnOpened(state.links, event, now.mono, out);
      if (event.conn !== state.conn) return;
      sendReaderRequest(state, event.conn, indexRequest(state), "index", now, out);
      return beginQuorumRead(state, event.conn, now, out);
    case "conn_closed":
      if (state.blockSources !== null) return handleSourceClosed(state, state.blockSources, event.conn, now);
      if (event.conn === state.conn && state.mtimeFetch === null) {
        if (event.why === "silent") abandonUnresponsiveServer(state, out);
        else abandonCurrentServer(state, "unreachable", CLOSE_MESSAGES[event.why], out);
      }
      handleConnClosed(state.links, event.conn, now.mono);
      if (event.conn === state.mtimeFetch?.conn) openForBlocks(state, now, out);
      return;
    case "arriving":
      if (state.blockSources !== null) recordSourceActivity(state.blockSources, event.conn, now);
      return extendRequestDeadlines(state.links, event.conn, (now.mono + state.limits.requestMs) as MonoMs);
    case "frame":
      if (state.pendingResult === null) handleFrame(state, event.conn, event.bytes, now, out);
      return;
    case "decompressed": {
      const outcome = handleDecompressed(state.links, event, out);
      if (state.pendingResult === null) handleOutcome(state, outcome, now, out);
      return;
    }
    case "disk_done":
      return handleDiskResult(state, event.op, event.result, now, out);
    case "digested": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "block") handleBlockDigest(state, pending, event.digest, now, out);
      return;
    }
    case "verified": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "verify" || pending.conn !== state.conn) return;
      return acceptIndex(state, pending.conn, pending, event.holds, now, out);
    }
    case "http_got": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "arriving" || pending.conn !== state.conn) return;
      return handleDownloadingPage(state, pending.conn, pending.listed, parseJsonPage(event.body), now, out);
    }
    case "want_blocks":
      return queueDriverBlocks(state, event, now);
    case "stop":
      if (state.blockSources !== null) failOutstandingBlocks(state, out);
      return endRead(state, { ok: false, code: "stopped", detail: "" }, out);
    default:
      return;
  }
}

function handleWake(state: ReaderState, now: Now, out: Effect[]): void {
  if (!state.started) {
    state.started = true;
    const text = suppliedIndexText(state.config);
    if (text === null) checksumPreviousIndex(state, out);
    if (text === null) resolveEntryPoints(state, out);
    else checkIndex(state, { kind: "check_own", text }, out);
  }
  state.tickAt = (now.mono + READER_TICK_MS) as MonoMs;
  reportFetchProgress(state, out);
  if (state.pendingResult !== null) return;
  if (state.blockSources !== null) return retryStalledBlocks(state, state.blockSources, now, out);
  if (state.mtimeFetch !== null && now.mono >= state.mtimeFetch.until) return openForBlocks(state, now, out);
  if (now.mono >= state.deadline && !state.finishing) return failAtDeadline(state, now, out);
  if (state.fetching !== null) requeueAfterBackoff(state.fetching, now.mono);
  if (now.mono >= state.retryAt) state.untried.push(...state.retryQueue.splice(0));
  if (!awaitsOnlyServer(state, now)) abandonIfOverdue(state, now, out);
}

/** Abandons the current server if one of its responses is overdue. Returns true if it did. */
function abandonIfOverdue(state: ReaderState, now: Now, out: Effect[]): boolean {
  const isLate = expireRpcRequests(state.links, now.mono).some(({ conn }) => conn === state.conn);
  if (isLate) abandonUnresponsiveServer(state, out);
  return isLate;
}

/**
 * Ends the read at its deadline. If we were waiting for unresponsive servers, that is reported instead of the deadline.
 */
function failAtDeadline(state: ReaderState, now: Now, out: Effect[]): void {
  const isSilent =
    state.unresponsive.isRetrying || (awaitsOnlyServer(state, now) && abandonIfOverdue(state, now, out));
  endRead(state, failureOf(state, isSilent ? null : "deadline"), out);
}

/** Requests the blocks that are due, and connects to the next server if there is no current one. */
function plan(state: ReaderState, now: Now, out: Effect[]): void {
  planBlockRequests(state, now, out);
  if (state.pendingResult !== null || state.finishing || state.blockSources !== null) return;
  if (suppliedIndexText(state.config) !== null || state.sums === "coming") return;
  while (state.conn === null) {
    const [address] = state.untried;
    if (address === undefined) {
      if (state.resolving > 0 || resolveDiscoveredNames(state, out)) return;
      if (retryUnresponsiveServer(state, now)) {
        if (state.untried.length === 0) return;
        continue;
      }
      if (state.retryQueue.length === 0) return endRead(state, failureOf(state, null), out);
      if (now.mono >= state.retryAt) state.retryAt = (now.mono + RETRY_DELAY_MS) as MonoMs;
      return;
    }
    state.conn = connectionTo(state.links, address, now.mono, out);
    if (state.conn === null) return; // connection limit or backoff: retry later
    state.untried.shift();
  }
}

/** Returns the index text that the caller supplied, if any. Servers are then needed only for blocks. */
function suppliedIndexText({ wanted }: ReaderConfig): Uint8Array | null {
  return wanted.kind === "blocks" ? (wanted.text ?? null) : null;
}

function checkIndex(
  state: ReaderState,
  pending: Extract<ReaderOperation, { kind: "check" | "check_own" }>,
  out: Effect[],
): void {
  const { text } = pending;
  out.push({ kind: "disk", op: registerOperation(state, pending), request: { kind: "check_index", text } });
}

function checksumPreviousIndex(state: ReaderState, out: Effect[]): void {
  const { last: text } = state.config;
  if (text === undefined) return;
  state.sums = "coming";
  out.push({
    kind: "disk",
    op: registerOperation(state, { kind: "sum" }),
    request: { kind: "sum_index", text },
  });
}

function indexRequest({ config: { path, version = null }, sums }: ReaderState): Request {
  const delta = sums instanceof Uint8Array ? { sums } : {};
  return version === null
    ? { type: "GetIndexAt", path, ...delta }
    : { type: "GetIndex", image: version, hint: path, ...delta };
}

function handleIndex(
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
    return abandonCurrentServer(
      state,
      "index_invalid",
      "the server sent an index difference that was not requested",
      out,
    );
  const op = registerOperation(state, { kind: "join", conn, hosts });
  out.push({ kind: "disk", op, request: { kind: "join_index", like, difference: data } });
}

/** Requests the full index from the same server after a delta failed to apply, which a checksum collision can cause. */
function requestFullIndex(state: ReaderState, conn: ConnId, now: Now, out: Effect[]): void {
  state.sums = null;
  sendReaderRequest(state, conn, indexRequest(state), "index", now, out);
}

function listingRequest({ links, config }: ReaderState, conn: ConnId, base: VPath): Request {
  const part = connSupports(links, conn, "short-listings") ? { part: { name: nameOf(config.path) } } : {};
  return { type: "GetBaseDir", path: base, ...part };
}

function sendReaderRequest(
  state: ReaderState,
  conn: ConnId,
  message: Request,
  what: ReaderRequestTag["what"],
  now: Now,
  out: Effect[],
): void {
  const until = (now.mono + state.limits.requestMs) as MonoMs;
  sendRpcRequest(state.links, conn, message, until, { conn, what }, out, now.mono);
}

function handleFrame(state: ReaderState, conn: ConnId, bytes: Uint8Array, now: Now, out: Effect[]): void {
  const decoded = decodeFrame(bytes);
  const about = decoded.ok ? decoded.message : decoded.about;
  if (about?.kind !== "response") return;
  // Treat a malformed response as an error response, because the server will not send another one.
  if (!decoded.ok || decoded.message.kind !== "response")
    return routeResponse(state, conn, about.id, INVALID_RESPONSE, now, out);
  const policy = { expectedBytes: expectedBytesOf(state) };
  handleOutcome(state, receiveResponse(state.links, conn, decoded.message, policy, now.mono, out), now, out);
}

const INVALID_RESPONSE: Response = { type: "Error", text: "invalid response" };

/** Returns a function that gives the length of a response to a block request, according to the index. */
function expectedBytesOf({
  found,
}: ReaderState): (tag: ReaderRequestTag, response: Response) => number | null {
  return ({ what, blocks }, response) => {
    if (found === null || typeof what !== "number") return null;
    const requested = blocks ?? [what];
    // The request may predate a switch to another version, whose block numbers differ.
    if (requested.some((block) => block >= found.index.blockCount)) return null;
    return bytesOfGivenBlocks(found.index, requested, "given" in response ? response.given : null);
  };
}

function handleOutcome(state: ReaderState, outcome: ResponseOutcome, now: Now, out: Effect[]): void {
  if (outcome.kind === "none") return;
  const response = outcome.kind === "ready" ? outcome.response : INVALID_RESPONSE;
  routeResponse(state, outcome.conn, outcome.id, response, now, out);
}

function routeResponse(
  state: ReaderState,
  conn: ConnId,
  id: RequestId,
  response: Response,
  now: Now,
  out: Effect[],
): void {
  const tag = completeRpcRequest(state.links, conn, id);
  if (tag === null || (conn !== state.conn && state.blockSources === null)) return;
  // Extend the deadlines of the other requests, because a rate-limited server works through its queue slowly.
  extendRequestDeadlines(state.links, conn, (now.mono + state.limits.requestMs) as MonoMs);
  extendResponseTimeout(state, tag, now);
  if (state.blockSources === null) return handleResponse(state, tag, response, now, out);
  recordSourceActivity(state.blockSources, conn, now);
  handleSourceResponse(state, state.blockSources, tag, response, now, out);
}

function handleResponse(
  state: ReaderState,
  { conn, what, blocks }: ReaderRequestTag,
  response: Response,
  now: Now,
  out: Effect[],
): void {
  if (blocks !== undefined) return handleBatchResponse(state, conn, blocks, response, now, out);
  if (what === "listing") {
    // Use the listing if the server sent one. Otherwise continue without signatures, because the index may still be
    // usable.
    if (response.type === "GetBaseDir") {
      if (state.candidate !== null && response.canaries?.has(nameOf(state.config.path)) === true)
        state.candidate = { ...state.candidate, hasCanaryPlan: true };
      return handleListing(state, conn, response.listing, now, out);
    }
    return acceptIndex(state, conn, UNLISTED, [], now, out);
  }
  if (what === "newest") return handleQuorumResponse(state, response, now, out);
  if (what === "times") {
    if (state.mtimeFetch !== null && !storeMtimeBatch(state, state.mtimeFetch, response, out))
      openForBlocks(state, now, out);
    return;
  }
  if (typeof what === "object") {
    const isListed =
      response.type === "GetBaseDir" &&
      findListedState(response.listing, state.config.path)?.image === state.found?.index.image;
    return abandonCurrentServer(state, isListed ? "incomplete" : "gone", what.refusal, out);
  }
  if (response.type === "Error") {
    if (what === "index") {
      const wantsSpecificVersion = (state.config.version ?? null) !== null;
      const code =
        response.text === MAY_NOT_READ ? response.text : wantsSpecificVersion ? "gone" : "unreachable";
      return abandonCurrentServer(state, code, response.text, out);
    }
    if (typeof what === "number" && isTransientError(response.text))
      return deferBlockRequests(state, conn, [what], now);
    return handleBlockRefusal(state, conn, response.text, now, out);
  }
  if (what === "index" && response.type === "GetIndexAt") {
    const address = state.links.conns.get(conn)?.address;
    if (address !== undefined) queueReportedPeers(state, address, response);
    if (response.data === null) return abandonCurrentServer(state, "nothing_there", "", out);
    handleIndex(state, conn, response.data, response.isDifference === true, response.hosts, out);
  } else if (what === "index" && response.type === "GetIndex") {
    handleIndex(state, conn, response.data, response.isDifference === true, new Map(), out);
  } else if (typeof what === "number" && response.type === "GetBlock") {
    handleReceivedBlock(state, conn, what, response.data, now, out);
  } else {
    abandonCurrentServer(state, "unreachable", "the response does not match the request", out);
  }
}

/**
 * Requests the listing after a block was refused, to find out whether the version was replaced or is incomplete there.
 */
function handleBlockRefusal(
  state: ReaderState,
  conn: ConnId,
  refusal: string,
  now: Now,
  out: Effect[],
): void {
  const parent = parentOf(state.config.path);
  if (parent === null || !state.current) return;
  state.current = false;
  sendReaderRequest(state, conn, listingRequest(state, conn, parent), { refusal }, now, out);
}

function handleDiskResult(state: ReaderState, op: OpId, result: DiskResult, now: Now, out: Effect[]): void {
  const pending = takeOperation(state, op);
  if (pending?.kind === "drop")
    return state.pendingResult === null ? restartTreeFetch(state) : stopReader(state, out);
  if (pending?.kind === "block" || pending?.kind === "check_names") {
    if (state.pendingResult !== null || state.isRestarting) return deletePartialTreeWhenIdle(state, out);
    if (pending.kind !== "block") return handleNamesChecked(state, result, out);
    return handleBlockWritten(state, pending, result, now, out);
  }
  if (pending?.kind === "finish") {
    if (!result.ok) endRead(state, { ok: false, code: "local_disk", detail: result.detail }, out);
    else if (state.found !== null) completeRead(state, state.found, null, out);
    return;
  }
  if (pending?.kind === "check_own") return handleSuppliedIndexChecked(state, pending.text, result, now, out);
  if (pending?.kind === "sum") {
    state.sums = result.ok && result.value.kind === "sums" ? result.value.sums : null;
    return;
  }
  if ((pending?.kind !== "join" && pending?.kind !== "check") || pending.conn !== state.conn) return;
  if (pending.kind === "join") {
    if (!result.ok || result.value.kind !== "bytes") return requestFullIndex(state, pending.conn, now, out);
    return checkIndex(state, { ...pending, kind: "check", text: result.value.bytes, isJoined: true }, out);
  }
  if (!result.ok && pending.isJoined === true) return requestFullIndex(state, pending.conn, now, out);
  if (!result.ok || result.value.kind !== "index")
    return abandonCurrentServer(state, "index_invalid", result.ok ? "" : result.detail, out, pending.text);
  const { text, hosts } = pending;
  state.candidate = { index: result.value.index, text, hosts };
  const { version = null } = state.config;
  if (version !== null && version !== result.value.index.image)
    return abandonCurrentServer(
      state,
      "index_invalid",
      "the server sent the index of a different version",
      out,
      text,
    );
  if (version !== null) return acceptIndex(state, pending.conn, UNLISTED, [], now, out);
  const parent = parentOf(state.config.path);
  if (parent === null) return acceptIndex(state, pending.conn, UNLISTED, [], now, out);
  // Request the listing only now that we know the path has an image, and hence that its parent is a base directory. A
  // 0.6.12 server crashes on a listing request for any other directory.
  sendReaderRequest(state, pending.conn, listingRequest(state, pending.conn, parent), "listing", now, out);
}

function handleSuppliedIndexChecked(
  state: ReaderState,
  text: Uint8Array,
  result: DiskResult,
  now: Now,
  out: Effect[],
): void {
  const index = result.ok && result.value.kind === "index" ? result.value.index : null;
  if (index !== null && index.image === state.config.version) {
    const hosts = new Map();
    const origin = { address: null, ...UNLISTED, signers: [], hosts };
    return beginBlockFetch(state, { index, text, hosts, origin }, now, out);
  }
  const detail = result.ok ? "the saved index belongs to a different version" : result.detail;
  endRead(state, { ok: false, code: "index_invalid", detail, text }, out);
}

function findListedState(list: Listing, path: VPath): SignedState | undefined {
  return list.find(([name]) => name === nameOf(path))?.[1];
}

/**
 * Handles a listing. If it names a different image than the index, checks whether the server is downloading that image.
 */
function handleListing(state: ReaderState, conn: ConnId, list: Listing, now: Now, out: Effect[]): void {
  const signed = findListedState(list, state.config.path);
  // Auto-clean may have removed the image since we fetched its index, or hidden it from the full listing.
  if (signed === undefined && state.config.mustBeSigned)
    return abandonCurrentServer(state, "gone", "the server no longer lists the version", out);
  const version = signed === undefined ? null : versionOf(signed);
  if (signed === undefined || version === null || signed.image === state.candidate?.index.image)
    return verifySignatures(state, conn, version, null, now, out);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined) return;
  const op = registerOperation(state, { kind: "arriving", conn, listed: version });
  out.push({ kind: "http_get", op, address, path: "/downloading/" });
}

/**
 * Handles the `/downloading/` page. While a newer version downloads, we read the committed one, whose signatures it
 * lists.
 */
function handleDownloadingPage(
  state: ReaderState,
  conn: ConnId,
  rank: VersionRank,
  page: JsonPage | null,
  now: Now,
  out: Effect[],
): void {
  const download = page === null ? null : parseReportedDownload(page, state.config.path);
  const isCommitted =
    download?.image === rank.image &&
    // A 0.6.12 server does not report which image is committed while it downloads another, so we accept its index only
    // if no signature is required.
    (download.committed === undefined
      ? !state.config.mustBeSigned
      : download.committed?.image === state.candidate?.index.image);
  if (!isCommitted) return abandonCurrentServer(state, "not_as_listed", `lists ${rank.image}`, out);
  verifySignatures(
    state,
    conn,
    download.committed ? versionOf(download.committed) : null,
    { ...rank, hasSource: download.hasSource },
    now,
    out,
  );
}

function verifySignatures(
  state: ReaderState,
  conn: ConnId,
  version: Version | null,
  newer: IncomingVersion | null,
  now: Now,
  out: Effect[],
): void {
  const { config } = state;
  if (version === null) return acceptIndex(state, conn, { ...UNLISTED, arriving: newer }, [], now, out);
  const { timestamp, image, signatures } = version;
  out.push({
    kind: "verify",
    op: registerOperation(state, { kind: "verify", conn, timestamp, signatures, arriving: newer }),
    checks: signatureChecksFor(config, uploadPayload(config.path, image, timestamp), signatures),
  });
}

/** Signature details to use when the server provides no listing entry for the image. */
const UNLISTED = { timestamp: null, signatures: [], arriving: null } as const;

/**
 * Checks the signature results against the trusted keys, and accepts the candidate index if they suffice.
 *
 * @param validity for each key in turn, one verification result per signature
 */
function acceptIndex(
  state: ReaderState,
  conn: ConnId,
  { timestamp, signatures, arriving: newer }: Pick<IndexOrigin, "timestamp" | "signatures" | "arriving">,
  validity: readonly boolean[],
  now: Now,
  out: Effect[],
): void {
  const { candidate, config } = state;
  const address = state.links.conns.get(conn)?.address;
  if (candidate === null || address === undefined) return;
  const { signers, expired } = findSigners(config, timestamp ?? 0, validity);
  if (config.mustBeSigned && signers.length === 0) {
    const late = "the version was signed after the key's expiry-time";
    return abandonCurrentServer(
      state,
      "not_signed",
      expired.length > 0 ? late : "the version is not signed by a trusted key",
      out,
    );
  }
  const origin = { address, timestamp, signatures, signers, hosts: candidate.hosts, arriving: newer };
  const { hasCanaryPlan, ...verified } = candidate;
  continueAfterQuorumRead(
    state,
    { ...verified, origin: hasCanaryPlan ? { ...origin, hasCanaryPlan } : origin },
    now,
    out,
  );
}

/** Error codes, most informative first. The reader reports the first one that any server produced. */
const ERROR_PRIORITY = [
  "gone",
  "incomplete",
  "not_signed",
  "not_as_listed",
  "index_invalid",
  "may_not_read",
  "nothing_there",
] as const;

function failureOf(state: ReaderState, late: "deadline" | null): ReadResult {
  const { failures } = state;
  const bestCode =
    ERROR_PRIORITY.find((code) => failures.some((each) => each.code === code)) ?? "unreachable";
  // Once the reader has moved on to discovered peers, it has tried every entry point, so a `nothing_there` error (no
  // image at the path) is final.
  const isConclusive =
    bestCode === "not_as_listed" ||
    bestCode === "gone" ||
    (bestCode === "nothing_there" && state.discovered.addresses.size > 0);
  const code = late !== null && !isConclusive ? late : bestCode;
  const last = failures.findLast((each) => each.code === bestCode);
  const text = code === "index_invalid" ? last?.text : undefined;
  return { ok: false, code, detail: last?.detail ?? "no response", ...(text === undefined ? {} : { text }) };
}
