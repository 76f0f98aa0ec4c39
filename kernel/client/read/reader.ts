/**
 * Reader: the client state machine that reads the image at a virtual path. It fetches the index, and optionally one
 * file, the whole tree, or blocks on demand. Like a node, it consumes events and returns effects.
 *
 *   resolving -> requesting (index, listing, mtimes) -> fetching blocks -> finishing (trees only) -> done | failed
 *
 * Everything that a server sends is verified: the index against its ID, the ID against the server's listing, the
 * listing's signature against the known keys, and each block against the index. See `fetch-index.ts`,
 * `verify-signatures.ts` and `block-fetcher.ts`.
 *
 * Servers are tried one at a time: first the user's entry points, then a few of the peers that they report. The reader
 * moves on when a server fails, sends invalid data or has no image. `timeouts.ts` handles unresponsive servers.
 *
 * By contrast, the 0.6.12 client verifies nothing and has no timeout.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { CloseReason, Event } from "../../boundary/event.ts";
import {
  type ConnId,
  type MonoMs,
  type Now,
  type OpId,
  parentOf,
  type Address,
} from "../../core/model/ids.ts";
import { parseJsonPage } from "../../boundary/status/status-page-parser.ts";
import { shuffle } from "../../core/base/prng.ts";
import { forgetWritten, type WrittenVersion } from "../pool/server-memory.ts";
import {
  handleSourceResponse,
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
import { addDiscoveredAddresses, resolveDiscoveredNames, resolveEntryPoints } from "./discovery.ts";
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
  type ReadResult,
  type ReaderState,
  stopReader,
  type ReaderRequestTag,
  failRead,
  requestDeadlineOf,
} from "./state.ts";
import { beginQuorumRead, handleQuorumResponse, writtenVersionOf, skipQuorumRead } from "./quorum-read.ts";
import { dialSpareServers, endDialRace } from "./dial-race.ts";
import { storeMtimeBatch } from "./fetch-mtimes.ts";
import {
  completeRpcRequest,
  handleConnClosed,
  connectionTo,
  expireRpcRequests,
  handleConnOpened,
  extendRequestDeadlines,
} from "../../rpc/connections.ts";
import { handleDecompressed, receiveResponse, type ResponseOutcome } from "../../rpc/compression.ts";
import { bytesOfGivenBlocks } from "../../core/index/blocks/block-batch.ts";
import { decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import {
  NOT_ON_DISK,
  isTransientError,
  type RequestId,
  type Response,
} from "../../core/wire/messages/message-types.ts";
import { takeOperation } from "../../boundary/pending-operations.ts";
import type { DiskResult } from "../../storage/disk-results.ts";

export type { VersionRank } from "../../reconciliation/version.ts";
export type { SignerMatches, TrustedSigners } from "../../signatures/signers.ts";
export { signatureChecksFor, findSigners } from "../../signatures/signers.ts";
export { uploadPayload } from "../../signatures/payload.ts";
export {
  READ_RESPONSE_TIMEOUT_MS,
  createReader,
  type IndexProvenance,
  type ReadResult,
  type ReaderConfig,
  type ReaderState,
  type ReadErrorCode,
  type ReadTarget,
} from "./state.ts";
import { handleNamesChecked } from "./check-names.ts";
import {
  RESPONSE_MISMATCH,
  checkIndex,
  checksumPreviousIndex,
  handleIndexChecked,
  handleIndexJoined,
  handleIndexResponse,
  handleSuppliedIndexChecked,
  requestIndex,
  suppliedIndexText,
} from "./fetch-index.ts";
import {
  acceptIndex,
  findListedState,
  handleDownloadingPage,
  handleEarlyListing,
  handleListing,
  requestListing,
  verifySignatures,
} from "./verify-signatures.ts";

/** Delay before retrying a server whose error suggests that it was in the middle of switching versions. It grows with each failure. */
const RETRY_DELAY_MS = 5;
const RETRY_DELAY_MS_MAX = 500;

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

export type OpenedIndex = Pick<VerifiedIndex, "index" | "text" | "provenance"> & Pick<ReaderState, "times">;

/** Returns the version that a mount's reader has opened, or null until the reader has emitted the `ready` effect. */
export function openedIndexOf({ blockSources, found, times }: ReaderState): OpenedIndex | null {
  if (blockSources === null || found === null) return null;
  const { index, text, provenance } = found;
  return { index, text, provenance, times };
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
      state.untried.push(...shuffle(state.prng, event.addresses).filter((each) => !state.initial.has(each)));
      for (const address of event.addresses) state.initial.add(address);
      if (event.addresses.length === 0 && state.blockSources === null)
        state.failures.push({ code: "unreachable", detail: "the host name does not resolve" });
      return;
    }
    case "conn_open":
      recordSourceActivity(state, event.conn);
      handleConnOpened(state.links, event, state.now.mono, state.effects);
      endDialRace(state, event.conn);
      return event.conn === state.conn ? beginRead(state, event.conn) : undefined;
    case "conn_closed":
      state.spareDials.delete(event.conn);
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
  dialSpareServers(state);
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
    const { memory, path } = state.config;
    const preferred = memory?.watchSources.get(path);
    const rankOf = (each: Address): number =>
      memory?.unresponsiveAt.get(each) ?? (preferred === undefined || each === preferred ? 0 : 1);
    const [address] = state.untried.sort((a, b) => rankOf(a) - rankOf(b));
    if (address !== undefined && rankOf(address) > 0 && state.resolving > 0) return;
    if (address === undefined) {
      if (state.resolving > 0 || resolveDiscoveredNames(state)) return;
      if (retryUnresponsiveServer(state)) {
        if (state.untried.length === 0) return;
        continue;
      }
      if (state.retryQueue.length === 0) return endRead(state, failureOf(state, null));
      const delayMs = Math.min(RETRY_DELAY_MS_MAX, RETRY_DELAY_MS * state.failures.length ** 2);
      if (state.now.mono >= state.retryAt) state.retryAt = (state.now.mono + delayMs) as MonoMs;
      state.tickAt = Math.min(state.tickAt, state.retryAt) as MonoMs;
      return;
    }
    state.conn = connectionTo(state.links, address, state.now.mono, state.effects);
    if (state.conn === null) return; // connection limit or backoff: retry later
    state.untried.shift();
  }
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
  if (what === "early_listing") return handleEarlyListing(state, conn, response);
  if (what === "newest") return handleNewestVersion(state, conn, response);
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

function beginRead(state: ReaderState, conn: ConnId): void {
  const decided = skipQuorumRead(state, conn);
  if (decided !== null) return useWrittenVersion(state, conn, decided);
  if (writtenVersionOf(state, conn) === undefined) requestIndex(state, conn);
  beginQuorumRead(state, conn);
}

function useWrittenVersion(state: ReaderState, conn: ConnId, written: WrittenVersion): void {
  state.candidate = written;
  verifySignatures(state, conn, written.version, null);
}

function handleNewestVersion(state: ReaderState, conn: ConnId, response: Response): void {
  const isIndexDeferred = state.quorumRead?.kind === "pending" && state.quorumRead.written !== undefined;
  const written = handleQuorumResponse(state, response);
  if (written !== null) useWrittenVersion(state, conn, written);
  else if (isIndexDeferred) {
    forgetWritten(state.config.memory, state.config.path);
    requestIndex(state, conn);
  }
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
  if (pending?.kind === "block" || pending?.kind === "blocks" || pending?.kind === "check_names") {
    if (state.pendingResult !== null || state.isRestarting) return deletePartialTreeWhenIdle(state);
    if (pending.kind !== "block" && pending.kind !== "blocks") return handleNamesChecked(state, result);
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
  const best = failures.filter((each) => each.code === bestCode);
  const last = best.find(({ detail }) => detail.endsWith(NOT_ON_DISK)) ?? best.at(-1);
  const text = code === "index_invalid" ? last?.text : undefined;
  return { ok: false, code, detail: last?.detail ?? "no response", ...(text === undefined ? {} : { text }) };
}
