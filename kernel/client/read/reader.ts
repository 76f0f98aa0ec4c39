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
  type OperationOf,
  failRead,
  requestDeadlineOf,
  sendReaderRequest,
  startDiskRequest,
} from "./state.ts";
import { beginQuorumRead, continueAfterQuorumRead, handleQuorumResponse } from "./quorum-read.ts";
import { storeMtimeBatch } from "./fetch-mtimes.ts";
import {
  completeRpcRequest,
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
import { type Version, versionOf } from "../../reconciliation/version.ts";
import { decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import {
  isTransientError,
  type Request,
  type RequestId,
  type Response,
} from "../../core/wire/messages/message-types.ts";
import type { Listing, SignedState } from "../../core/wire/signed-state.ts";
import { registerOperation, takeOperation } from "../../boundary/pending-operations.ts";

export type { VersionRank } from "../../reconciliation/version.ts";
export type { SignerMatches, TrustedSigners } from "../../signatures/signers.ts";
export { signatureChecksFor, findSigners } from "../../signatures/signers.ts";
export { uploadPayload } from "../../signatures/payload.ts";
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

const RESPONSE_MISMATCH = "the response does not match the request";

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
  if (state.result !== null) return [];
  state.now = now;
  handle(state, event);
  if (state.pendingResult === null) plan(state);
  return state.effects.splice(0);
}

function handle(state: ReaderState, event: Event): void {
  switch (event.kind) {
    case "wake":
      return handleWake(state);
    case "resolved": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "resolve") return;
      state.resolving -= 1;
      if (state.blockSources !== null) state.tickAt = state.now.mono; // blocks may be waiting for an address
      if (pending.isDiscovered) return addDiscoveredAddresses(state, event.addresses);
      for (const address of event.addresses) state.initial.add(address);
      state.untried.push(...shuffle(state.prng, event.addresses));
      if (event.addresses.length === 0 && state.blockSources === null)
        state.failures.push({ code: "unreachable", detail: "the host name does not resolve" });
      return;
    }
    case "conn_open":
      recordSourceActivity(state, event.conn);
      handleConnOpened(state.links, event, state.now.mono, state.effects);
      if (event.conn !== state.conn) return;
      requestIndex(state, event.conn);
      return beginQuorumRead(state, event.conn);
    case "conn_closed":
      if (state.blockSources !== null) return handleSourceClosed(state, event.conn);
      if (event.conn === state.conn && state.mtimeFetch === null) {
        if (event.why === "silent") abandonUnresponsiveServer(state);
        else abandonCurrentServer(state, "unreachable", CLOSE_MESSAGES[event.why]);
      }
      handleConnClosed(state.links, event.conn, state.now.mono);
      if (event.conn === state.mtimeFetch?.conn) openForBlocks(state);
      return;
    case "arriving":
      recordSourceActivity(state, event.conn);
      return extendRequestDeadlines(state.links, event.conn, requestDeadlineOf(state));
    case "frame":
      if (state.pendingResult === null) handleFrame(state, event.conn, event.bytes);
      return;
    case "decompressed": {
      const outcome = handleDecompressed(state.links, event, state.effects);
      if (state.pendingResult === null) handleOutcome(state, outcome);
      return;
    }
    case "disk_done":
      return handleDiskResult(state, event.op, event.result);
    case "digested": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "block") handleBlockDigest(state, pending, event.digest);
      return;
    }
    case "verified": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "verify" || pending.conn !== state.conn) return;
      return acceptIndex(state, pending.conn, pending, event.holds);
    }
    case "http_got": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "arriving" || pending.conn !== state.conn) return;
      return handleDownloadingPage(state, pending, parseJsonPage(event.body));
    }
    case "want_blocks":
      return queueDriverBlocks(state, event);
    case "stop":
      if (state.blockSources !== null) failOutstandingBlocks(state);
      return failRead(state, "stopped", "");
    default:
      return;
  }
}

function handleWake(state: ReaderState): void {
  if (!state.started) {
    state.started = true;
    const text = suppliedIndexText(state.config);
    if (text === null) checksumPreviousIndex(state);
    if (text === null) resolveEntryPoints(state);
    else checkIndex(state, { kind: "check_own", text });
  }
  state.tickAt = (state.now.mono + READER_TICK_MS) as MonoMs;
  reportFetchProgress(state);
  if (state.pendingResult !== null) return;
  if (state.blockSources !== null) return retryStalledBlocks(state, state.blockSources);
  if (state.mtimeFetch !== null && state.now.mono >= state.mtimeFetch.until) return openForBlocks(state);
  if (state.now.mono >= state.deadline && !state.finishing) return failAtDeadline(state);
  if (state.fetching !== null) requeueAfterBackoff(state.fetching, state.now.mono);
  if (state.now.mono >= state.retryAt) state.untried.push(...state.retryQueue.splice(0));
  if (!awaitsOnlyServer(state)) abandonIfOverdue(state);
}

/** Abandons the current server if one of its responses is overdue. Returns true if it did. */
function abandonIfOverdue(state: ReaderState): boolean {
  const isLate = expireRpcRequests(state.links, state.now.mono).some(({ conn }) => conn === state.conn);
  if (isLate) abandonUnresponsiveServer(state);
  return isLate;
}

/**
 * Ends the read at its deadline. If we were waiting for unresponsive servers, that is reported instead of the deadline.
 */
function failAtDeadline(state: ReaderState): void {
  const isSilent = state.unresponsive.isRetrying || (awaitsOnlyServer(state) && abandonIfOverdue(state));
  endRead(state, failureOf(state, isSilent ? null : "deadline"));
}

/** Requests the blocks that are due, and connects to the next server if there is no current one. */
function plan(state: ReaderState): void {
  planBlockRequests(state);
  if (state.pendingResult !== null || state.finishing || state.blockSources !== null) return;
  if (suppliedIndexText(state.config) !== null || state.sums === "coming") return;
  while (state.conn === null) {
    const [address] = state.untried;
    if (address === undefined) {
      if (state.resolving > 0 || resolveDiscoveredNames(state)) return;
      if (retryUnresponsiveServer(state)) {
        if (state.untried.length === 0) return;
        continue;
      }
      if (state.retryQueue.length === 0) return endRead(state, failureOf(state, null));
      if (state.now.mono >= state.retryAt) state.retryAt = (state.now.mono + RETRY_DELAY_MS) as MonoMs;
      return;
    }
    state.conn = connectionTo(state.links, address, state.now.mono, state.effects);
    if (state.conn === null) return; // connection limit or backoff: retry later
    state.untried.shift();
  }
}

/** Returns the index text that the caller supplied, if any. Servers are then needed only for blocks. */
function suppliedIndexText({ wanted }: ReaderConfig): Uint8Array | null {
  return wanted.kind === "blocks" ? (wanted.text ?? null) : null;
}

function checkIndex(state: ReaderState, pending: OperationOf<"check" | "check_own">): void {
  startDiskRequest(state, pending, { kind: "check_index", text: pending.text });
}

function checksumPreviousIndex(state: ReaderState): void {
  const { last: text } = state.config;
  if (text === undefined) return;
  state.sums = "coming";
  startDiskRequest(state, { kind: "sum" }, { kind: "sum_index", text });
}

function requestIndex(state: ReaderState, conn: ConnId): void {
  const { path, version = null } = state.config;
  const delta = state.sums instanceof Uint8Array ? { sums: state.sums } : {};
  const request: Request =
    version === null
      ? { type: "GetIndexAt", path, ...delta }
      : { type: "GetIndex", image: version, hint: path, ...delta };
  sendReaderRequest(state, { conn, what: "index" }, request);
}

function handleIndexResponse(state: ReaderState, conn: ConnId, response: Response): void {
  const { last: like, version = null } = state.config;
  if (response.type === "Error") {
    const code = response.text === MAY_NOT_READ ? response.text : version === null ? "unreachable" : "gone";
    return abandonCurrentServer(state, code, response.text);
  }
  if (response.type !== "GetIndexAt" && response.type !== "GetIndex")
    return abandonCurrentServer(state, "unreachable", RESPONSE_MISMATCH);
  const address = state.links.conns.get(conn)?.address;
  if (response.type === "GetIndexAt" && address !== undefined) queueReportedPeers(state, address, response);
  const { data, isDifference } = response;
  const hosts = response.type === "GetIndexAt" ? response.hosts : new Map();
  if (data === null) return abandonCurrentServer(state, "nothing_there", "");
  if (isDifference !== true) return checkIndex(state, { kind: "check", conn, text: data, hosts });
  if (like !== undefined && state.sums !== null)
    return startDiskRequest(
      state,
      { kind: "join", conn, hosts },
      { kind: "join_index", like, difference: data },
    );
  abandonCurrentServer(state, "index_invalid", "the server sent an index difference that was not requested");
}

function handleIndexJoined(state: ReaderState, pending: OperationOf<"join">, result: DiskResult): void {
  if (!result.ok || result.value.kind !== "bytes") return requestFullIndex(state, pending.conn);
  checkIndex(state, { ...pending, kind: "check", text: result.value.bytes, isJoined: true });
}

function handleIndexChecked(state: ReaderState, pending: OperationOf<"check">, result: DiskResult): void {
  const { conn, text, hosts, isJoined } = pending;
  if (!result.ok && isJoined === true) return requestFullIndex(state, conn);
  const reject = (reason: string): void => abandonCurrentServer(state, "index_invalid", reason, text);
  if (!result.ok || result.value.kind !== "index") return reject(result.ok ? "" : result.detail);
  const { index } = result.value;
  const { version = null, path } = state.config;
  if (version !== null && version !== index.image)
    return reject("the server sent the index of a different version");
  state.candidate = { index, text, hosts };
  const parent = parentOf(path);
  if (version !== null || parent === null) return acceptIndex(state, conn, UNLISTED, []);
  // Request the listing only now that we know the path has an image, and hence that its parent is a base directory. A
  // 0.6.12 server crashes on a listing request for any other directory.
  requestListing(state, { conn, what: "listing" }, parent);
}

/** Requests the full index from the same server after a delta failed to apply, which a checksum collision can cause. */
function requestFullIndex(state: ReaderState, conn: ConnId): void {
  state.sums = null;
  requestIndex(state, conn);
}

function requestListing(state: ReaderState, tag: ReaderRequestTag, base: VPath): void {
  const isShort = connSupports(state.links, tag.conn, "short-listings");
  const part = isShort ? { part: { name: nameOf(state.config.path) } } : {};
  sendReaderRequest(state, tag, { type: "GetBaseDir", path: base, ...part });
}

function handleFrame(state: ReaderState, conn: ConnId, bytes: Uint8Array): void {
  const decoded = decodeFrame(bytes);
  const about = decoded.ok ? decoded.message : decoded.about;
  if (about?.kind !== "response") return;
  // Treat a malformed response as an error response, because the server will not send another one.
  if (!decoded.ok || decoded.message.kind !== "response")
    return routeResponse(state, conn, about.id, INVALID_RESPONSE);
  const policy = { expectedBytes: expectedBytesOf.bind(null, state) };
  const { links, now, effects } = state;
  handleOutcome(state, receiveResponse(links, conn, decoded.message, policy, now.mono, effects));
}

const INVALID_RESPONSE: Response = { type: "Error", text: "invalid response" };

/** Returns the length of a response to a block request, according to the index. */
function expectedBytesOf({ found }: ReaderState, tag: ReaderRequestTag, response: Response): number | null {
  if (found === null || typeof tag.what !== "number") return null;
  const requested = tag.blocks ?? [tag.what];
  // The request may predate a switch to another version, whose block numbers differ.
  if (requested.some((block) => block >= found.index.blockCount)) return null;
  return bytesOfGivenBlocks(found.index, requested, "given" in response ? response.given : null);
}

function handleOutcome(state: ReaderState, outcome: ResponseOutcome): void {
  if (outcome.kind === "none") return;
  const response = outcome.kind === "ready" ? outcome.response : INVALID_RESPONSE;
  routeResponse(state, outcome.conn, outcome.id, response);
}

function routeResponse(state: ReaderState, conn: ConnId, id: RequestId, response: Response): void {
  const tag = completeRpcRequest(state.links, conn, id);
  if (tag === null || (conn !== state.conn && state.blockSources === null)) return;
  // Extend the deadlines of the other requests, because a rate-limited server works through its queue slowly.
  extendRequestDeadlines(state.links, conn, requestDeadlineOf(state));
  extendResponseTimeout(state, tag);
  if (state.blockSources === null) return handleResponse(state, tag, response);
  recordSourceActivity(state, conn);
  handleSourceResponse(state, tag, response);
}

function handleResponse(state: ReaderState, tag: ReaderRequestTag, response: Response): void {
  const { conn, what, blocks } = tag;
  if (blocks !== undefined) return handleBatchResponse(state, conn, blocks, response);
  if (what === "index") return handleIndexResponse(state, conn, response);
  if (what === "listing") return handleListing(state, conn, response);
  if (what === "newest") return handleQuorumResponse(state, response);
  if (what === "times") {
    if (state.mtimeFetch !== null && !storeMtimeBatch(state, state.mtimeFetch, response))
      openForBlocks(state);
    return;
  }
  if (typeof what === "object") {
    const isListed =
      response.type === "GetBaseDir" &&
      findListedState(response.listing, state.config.path)?.image === state.found?.index.image;
    return abandonCurrentServer(state, isListed ? "incomplete" : "gone", what.refusal);
  }
  if (response.type === "GetBlock") return handleReceivedBlock(state, conn, what, response.data);
  if (response.type !== "Error") return abandonCurrentServer(state, "unreachable", RESPONSE_MISMATCH);
  if (isTransientError(response.text)) return deferBlockRequests(state, conn, [what]);
  handleBlockRefusal(state, conn, response.text);
}

/**
 * Requests the listing after a block was refused, to find out whether the version was replaced or is incomplete there.
 */
function handleBlockRefusal(state: ReaderState, conn: ConnId, refusal: string): void {
  const parent = parentOf(state.config.path);
  if (parent === null || !state.current) return;
  state.current = false;
  requestListing(state, { conn, what: { refusal } }, parent);
}

function handleDiskResult(state: ReaderState, op: OpId, result: DiskResult): void {
  const pending = takeOperation(state, op);
  if (pending?.kind === "drop")
    return state.pendingResult === null ? restartTreeFetch(state) : stopReader(state);
  if (pending?.kind === "block" || pending?.kind === "check_names") {
    if (state.pendingResult !== null || state.isRestarting) return deletePartialTreeWhenIdle(state);
    if (pending.kind !== "block") return handleNamesChecked(state, result);
    return handleBlockWritten(state, pending, result);
  }
  if (pending?.kind === "finish") {
    if (!result.ok) failRead(state, "local_disk", result.detail);
    else if (state.found !== null) completeRead(state, state.found, null);
    return;
  }
  if (pending?.kind === "check_own") return handleSuppliedIndexChecked(state, pending.text, result);
  if (pending?.kind === "sum") {
    state.sums = result.ok && result.value.kind === "sums" ? result.value.sums : null;
    return;
  }
  if (pending?.kind === "join" && pending.conn === state.conn) handleIndexJoined(state, pending, result);
  if (pending?.kind === "check" && pending.conn === state.conn) handleIndexChecked(state, pending, result);
}

function handleSuppliedIndexChecked(state: ReaderState, text: Uint8Array, result: DiskResult): void {
  const index = result.ok && result.value.kind === "index" ? result.value.index : null;
  if (index !== null && index.image === state.config.version) {
    const hosts = new Map();
    const origin = { address: null, ...UNLISTED, signers: [], hosts };
    return beginBlockFetch(state, { index, text, hosts, origin });
  }
  const detail = result.ok ? "the saved index belongs to a different version" : result.detail;
  endRead(state, { ok: false, code: "index_invalid", detail, text });
}

function findListedState(list: Listing, path: VPath): SignedState | undefined {
  return list.find(([name]) => name === nameOf(path))?.[1];
}

/**
 * Handles a listing. If it names a different image than the index, checks whether the server is downloading that image.
 */
function handleListing(state: ReaderState, conn: ConnId, response: Response): void {
  // Without a listing, continue without signatures, because the index may still be usable.
  if (response.type !== "GetBaseDir") return acceptIndex(state, conn, UNLISTED, []);
  if (state.candidate !== null && response.canaries?.has(nameOf(state.config.path)) === true)
    state.candidate = { ...state.candidate, hasCanaryPlan: true };
  const signed = findListedState(response.listing, state.config.path);
  // Auto-clean may have removed the image since we fetched its index, or hidden it from the full listing.
  if (signed === undefined && state.config.mustBeSigned)
    return abandonCurrentServer(state, "gone", "the server no longer lists the version");
  const version = signed === undefined ? null : versionOf(signed);
  if (signed === undefined || version === null || signed.image === state.candidate?.index.image)
    return verifySignatures(state, conn, version, null);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined) return;
  const op = registerOperation(state, { kind: "arriving", conn, listed: version });
  state.effects.push({ kind: "http_get", op, address, path: "/downloading/" });
}

/**
 * Handles the `/downloading/` page. While a newer version downloads, we read the committed one, whose signatures it
 * lists.
 */
function handleDownloadingPage(
  state: ReaderState,
  { conn, listed: rank }: OperationOf<"arriving">,
  page: JsonPage | null,
): void {
  const download = page === null ? null : parseReportedDownload(page, state.config.path);
  const isCommitted =
    download?.image === rank.image &&
    // A 0.6.12 server does not report which image is committed while it downloads another, so we accept its index only
    // if no signature is required.
    (download.committed === undefined
      ? !state.config.mustBeSigned
      : download.committed?.image === state.candidate?.index.image);
  if (!isCommitted) return abandonCurrentServer(state, "not_as_listed", `lists ${rank.image}`);
  const committed = download.committed ? versionOf(download.committed) : null;
  verifySignatures(state, conn, committed, { ...rank, hasSource: download.hasSource });
}

function verifySignatures(
  state: ReaderState,
  conn: ConnId,
  version: Version | null,
  newer: IncomingVersion | null,
): void {
  const { config } = state;
  if (version === null) return acceptIndex(state, conn, { ...UNLISTED, arriving: newer }, []);
  const { timestamp, image, signatures } = version;
  state.effects.push({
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
): void {
  const { candidate, config } = state;
  const address = state.links.conns.get(conn)?.address;
  if (candidate === null || address === undefined) return;
  const { signers, expired } = findSigners(config, timestamp ?? 0, validity);
  if (config.mustBeSigned && signers.length === 0) {
    const reason =
      expired.length > 0
        ? "the version was signed after the key's expiry-time"
        : "the version is not signed by a trusted key";
    return abandonCurrentServer(state, "not_signed", reason);
  }
  const { hasCanaryPlan, ...verified } = candidate;
  const origin = { address, timestamp, signatures, signers, hosts: candidate.hosts, arriving: newer };
  continueAfterQuorumRead(state, {
    ...verified,
    origin: hasCanaryPlan ? { ...origin, hasCanaryPlan } : origin,
  });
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
