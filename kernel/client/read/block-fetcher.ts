/**
 * Requests, verifies and stores the blocks that a reader needs.
 *
 * A file or tree is fetched from the current server, one window of requests at a time. A long-lived reader, which backs
 * a mount, fetches the blocks that its driver requests, and may use any server.
 */
import { assert } from "../../core/base/assert.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { ConnId, Digest, MonoMs, Now, OpId } from "../../core/model/ids.ts";
import { escapeBytes } from "../../core/index/format/escape.ts";
import { obstacleAt } from "../../core/index/trees/overlay.ts";
import { KIND_EXECUTABLE, type PackedIndex } from "../../core/index/packed.ts";
import {
  findFile,
  firstBlockOf,
  hashOfBlock,
  kindOf,
  pathOf,
  locateBlock,
  sizeOf,
} from "../../core/index/accessors.ts";
import {
  responseBytesMaxOf,
  sendRpcRequest,
  hasOutstandingRequests,
  isAtRequestLimit,
  connSupports,
} from "../../rpc/connections.ts";
import { receivedRatioOf } from "../../rpc/compression.ts";
import { MAY_NOT_READ } from "../../boundary/security-mode.ts";
import { okResult } from "../../core/base/result.ts";
import type { DiskResult } from "../../storage/disk-requests.ts";
import { copyOfBytes, textOfByteString } from "../../core/base/text.ts";
import { CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";
import {
  isTransientError,
  NO_SUCH_BLOCK,
  type Request,
  type Response,
} from "../../core/wire/messages/message-types.ts";
import {
  deliverBlockResult,
  failIfGone,
  chooseBlockSource,
  type SourceChoice,
  openBlockSources,
  takeSourceBatch,
  recordBlockRefusal,
  checkBlockTimeouts,
  chooseLookupMethod,
} from "./block-sources.ts";
import { fillBatchWindow, takeNextBatch, adjustBatchSize, READ_WINDOW } from "./request-sizing.ts";
import {
  retrySlot,
  createReaderFetchState,
  type ReaderFetchState,
  fillBlockWindow,
  nextSlotToRequest,
  requeueOmittedSlot,
  deferSlot,
  moveSlotToBackoff,
  type ReadSlot,
  queueBlock,
} from "./block-queue.ts";
import {
  restartWithVersion,
  endRead,
  type VerifiedIndex,
  type ReaderBlockSources,
  abandonCurrentServer,
  type ReaderState,
  type ReaderRequestTag,
  type ReaderOperation,
} from "./state.ts";
import { needsMtimes, beginMtimeFetch, cancelMtimeRequest } from "./fetch-mtimes.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import { hasCheckedNames } from "./check-names.ts";

export const READER_TICK_MS = 250;
const MESSAGE_TO_BLOCK_RATIO_MAX = 5; // a response holds four full blocks plus a header
const IDLE_TICK_MS = 60_000;

/** Acts on a verified index: finishes if the index is all we need, and otherwise determines which blocks to fetch. */
export function beginBlockFetch(state: ReaderState, found: VerifiedIndex, now: Now, out: Effect[]): void {
  const { wanted } = state.config;
  const { index } = found;
  const isSameImage = state.found?.index.image === index.image;
  if (state.fetching !== null && !isSameImage && wanted.kind === "tree") {
    // This server has a different version. Keep the partly downloaded tree and switch servers, because an untried one
    // may still have the version that we started with.
    if (state.untried.length > 0)
      return abandonCurrentServer(state, "gone", "the server now has a different version", out);
    state.current = true;
    return restartWithVersion(state, found, out);
  }
  state.found = found;
  state.current = true;
  if (state.isRestarting) return;
  if (state.fetching !== null && isSameImage) return;
  if (wanted.kind === "index") return completeRead(state, found, null, out);
  if (wanted.kind === "tree") {
    state.fetching = createReaderFetchState(0, index.blockCount);
    return;
  }
  if (wanted.kind === "blocks") {
    if (index.hashName !== "blake2b/256")
      return endRead(state, { ok: false, code: "unsupported", detail: index.hashName }, out);
    state.mtimeFetch = needsMtimes(wanted.times, found) ? beginMtimeFetch(state, index, now, out) : null;
    return state.mtimeFetch === null ? openForBlocks(state, now, out) : undefined;
  }
  const name = textOfByteString(wanted.file) ?? wanted.file;
  if (index.hashName !== "blake2b/256")
    return endRead(state, { ok: false, code: "unsupported", detail: index.hashName }, out);
  const obstacle = obstacleAt(index, wanted.file);
  if (obstacle !== null) return endRead(state, { ok: false, code: obstacle, detail: name }, out);
  const entry = findFile(index, wanted.file);
  if (entry < 0 && wanted.mustExist)
    return endRead(state, { ok: false, code: "no_such_file", detail: name }, out);
  if (entry < 0) return completeRead(state, found, null, out);
  const first = firstBlockOf(index, entry);
  state.fetching = createReaderFetchState(
    first,
    wanted.mustExist || wanted.needsContent === true ? firstBlockOf(index, entry + 1) - first : 0,
  );
}

/**
 * Signals that a long-lived reader is ready for block requests, once the modification times have arrived or been given
 * up.
 */
export function openForBlocks(state: ReaderState, now: Now, out: Effect[]): void {
  const { mtimeFetch } = state;
  if (mtimeFetch !== null) {
    if (mtimeFetch.from === mtimeFetch.times.length) state.times = mtimeFetch.times;
    cancelMtimeRequest(state, mtimeFetch.conn);
    state.mtimeFetch = null;
  }
  state.fetching = createReaderFetchState(0, 0);
  openBlockSources(state, now);
  out.push({ kind: "ready" });
}

/** Restarts the download after the partial copy of the previous version has been deleted. */
export function restartTreeFetch(state: ReaderState): void {
  state.isRestarting = false;
  if (state.found !== null) state.fetching = createReaderFetchState(0, state.found.index.blockCount);
}

/** Reports the progress of a tree download if it has changed since the last report. */
export function reportFetchProgress(
  { config, found, fetching, pendingResult }: ReaderState,
  out: Effect[],
): void {
  if (found === null || fetching === null || pendingResult !== null || config.wanted.kind !== "tree") return;
  if (fetching.reportedBytes === fetching.bytes) return;
  fetching.reportedBytes = fetching.bytes;
  const { path } = config;
  const { bytes } = fetching;
  out.push({
    kind: "report",
    report: { type: "fetching", path, bytes, bytesTotal: found.index.totalBytes },
  });
}

/** Sends requests for the queued blocks, and finishes a file or tree once all of its blocks have arrived. */
export function planBlockRequests(state: ReaderState, now: Now, out: Effect[]): void {
  const { found, fetching } = state;
  if (found === null || fetching === null || state.pendingResult !== null) return;
  if (!hasCheckedNames(state, found, fetching, out)) return;
  if (supportsBatchRequests(state, fetching)) fillBatchWindow(fetching, found.index);
  else fillBlockWindow(fetching, READ_WINDOW);
  if (fetching.slots.size === 0 && state.blockSources === null) return finish(state, found, out);
  for (let slot = nextSlotToRequest(fetching); slot !== null; slot = nextSlotToRequest(fetching)) {
    const source = chooseConnection(state, slot, now, out);
    if (source === "busy") return;
    if (source !== "none") {
      if (!requestBlock(state, source, found, slot, now, out)) return;
    } else if (!failIfGone(fetching, slot, now, out)) moveSlotToBackoff(fetching, slot);
  }
}

/**
 * Chooses the connection for a block request. A file or tree uses only the current server, if it has the right version.
 */
function chooseConnection(state: ReaderState, slot: ReadSlot, now: Now, out: Effect[]): SourceChoice {
  if (state.blockSources !== null) return chooseBlockSource(state, state.blockSources, slot, now, out);
  const { current, conn, links } = state;
  return current && conn !== null && (links.conns.get(conn)?.calls.size ?? 0) < READ_WINDOW ? conn : "busy";
}

/** Returns true if the current server supports requests for several blocks at once, identified by block number. */
function supportsBatchRequests(
  { conn, links }: ReaderState,
  { byHash: refusing }: ReaderFetchState,
): boolean {
  return conn !== null && conn !== refusing && connSupports(links, conn, "many-blocks");
}

/**
 * Requests a block, batched with the next queued blocks if the server supports that. Returns false if nothing was sent.
 */
function requestBlock(
  state: ReaderState,
  conn: ConnId,
  { index }: VerifiedIndex,
  slot: ReadSlot,
  now: Now,
  out: Effect[],
): boolean {
  const { links, limits, blockSources, fetching } = state;
  if (fetching === null || isAtRequestLimit(links, conn)) return false;
  const until = (now.mono + limits.requestMs) as MonoMs;
  const method =
    blockSources !== null
      ? chooseLookupMethod(state, blockSources, slot, conn)
      : supportsBatchRequests(state, fetching)
        ? "number"
        : "hash";
  if (method === "hash") {
    slot.requestedOn = [...slot.requestedOn, conn];
    const tag = { conn, what: slot.block, way: method } as const;
    return sendRpcRequest(links, conn, buildHashRequest(state, index, slot.block), until, tag, out, now.mono);
  }
  const batch =
    blockSources === null
      ? takeNextBatch(fetching, index, slot, conn, responseBytesMaxOf(links, conn))
      : takeSourceBatch(state, blockSources, fetching, index, slot, conn);
  const blocks = batch.map(({ block }) => block);
  const request = { type: "GetBlocks", image: index.image, path: state.config.path, blocks } as const;
  return sendRpcRequest(
    links,
    conn,
    request,
    until,
    { conn, what: slot.block, way: method, blocks },
    out,
    now.mono,
  );
}

function buildHashRequest({ config }: ReaderState, index: PackedIndex, block: number): Request {
  const { entry, offset } = locateBlock(index, block);
  const file = pathOf(index, entry);
  // A file name that is not UTF-8 is sent escaped, as in the index. Servers newer than 0.6.12 understand that form.
  const hint = { path: config.path, file: textOfByteString(file) ?? escapeBytes(file), offset };
  return { type: "GetBlock", hash: hashOfBlock(index, block), hint };
}

/** Queues the blocks that a mount has requested from its reader. */
export function queueDriverBlocks(
  state: ReaderState,
  { first, count, isAhead }: Extract<Event, { kind: "want_blocks" }>,
  { mono }: Now,
): void {
  const { found, fetching, config } = state;
  assert(found !== null && fetching !== null, "blocks are requested only after the index is known");
  assert(config.wanted.kind === "blocks", "only a long-lived reader accepts block requests from its driver");
  assert(first + count <= found.index.blockCount, "the requested blocks are within the index");
  const until = (mono + config.wanted.blockMs) as MonoMs;
  for (let block = first; block < first + count; block++) queueBlock(fetching, block, until, isAhead);
  state.tickAt = Math.min(state.tickAt, mono + READER_TICK_MS) as MonoMs;
}

/**
 * Sends stalled block requests again to other servers. If no block is outstanding, schedules the next check after a
 * longer delay.
 */
export function retryStalledBlocks(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  now: Now,
  out: Effect[],
): void {
  const { found, fetching } = state;
  if (found === null || fetching === null) return;
  for (const slot of checkBlockTimeouts(state, blockSources, fetching, now, out)) {
    const source = chooseBlockSource(state, blockSources, slot, now, out);
    if (typeof source !== "string") requestBlock(state, source, found, slot, now, out);
  }
  if (fetching.slots.size === 0 && !hasOutstandingRequests(state.links))
    state.tickAt = (now.mono + IDLE_TICK_MS) as MonoMs;
}

/** Handles the response to a block request that was made for a mount. */
export function handleSourceResponse(
  state: ReaderState,
  blockSources: ReaderBlockSources,
  { conn, what, way: method = "hash", blocks }: ReaderRequestTag,
  response: Response,
  now: Now,
  out: Effect[],
): void {
  const { fetching } = state;
  if (typeof what !== "number" || fetching === null) return;
  const requested = blocks ?? [what];
  const connection = blockSources.connections.get(conn);
  if (acceptResponseBlocks(state, conn, requested, response, now, out)) {
    if (connection !== undefined) connection.method = method;
    return;
  }
  if (response.type === "Error" && isTransientError(response.text))
    return deferBlockRequests(state, conn, requested, now);
  const isRefusal = response.type === "Error" || response.type === "GetBlocks";
  const isFinal = response.type === "Error" && response.text === NO_SUCH_BLOCK;
  const isForbidden = response.type === "Error" && response.text === MAY_NOT_READ;
  for (const block of requested) {
    const slot = fetching.slots.get(block);
    if (slot !== undefined)
      recordBlockRefusal(
        state,
        blockSources,
        conn,
        slot,
        { of: isRefusal ? method : "forged", isFinal, isForbidden },
        now,
        out,
      );
  }
}

/** Handles the response to a batched block request for a file or tree. */
export function handleBatchResponse(
  state: ReaderState,
  conn: ConnId,
  blocks: readonly number[],
  response: Response,
  now: Now,
  out: Effect[],
): void {
  const { fetching } = state;
  if (fetching === null) return;
  if (acceptResponseBlocks(state, conn, blocks, response, now, out))
    return adjustBatchSize(
      fetching,
      responseBytesMaxOf(state.links, conn),
      receivedRatioOf(state.links, conn),
      now.mono,
    );
  if (response.type === "Error" && isTransientError(response.text))
    return deferBlockRequests(state, conn, blocks, now);
  // The server may have switched to another version, which invalidates our block numbers. Request blocks by hash
  // instead, which still works for unchanged files.
  fetching.byHash = conn;
  fetching.batchBytes = CREDIT_UNIT_BYTES;
  requeueBlocks(fetching, conn, blocks);
}

/**
 * Accepts the blocks in a response and requeues the omitted ones. Returns false if it has none of the requested blocks.
 */
function acceptResponseBlocks(
  state: ReaderState,
  conn: ConnId,
  requested: readonly number[],
  response: Response,
  now: Now,
  out: Effect[],
): boolean {
  const { found, fetching } = state;
  const bitmap =
    response.type === "GetBlock"
      ? SINGLE_BLOCK_BITMAP
      : response.type === "GetBlocks"
        ? response.given
        : EMPTY_BITMAP;
  const isIncluded = (at: number): boolean => ((bitmap[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  const data = "data" in response ? response.data : null;
  if (found === null || fetching === null || data === null || !requested.some((_, at) => isIncluded(at)))
    return false;
  let from = 0;
  for (const block of requested.filter((_, at) => isIncluded(at))) {
    const { length } = locateBlock(found.index, block);
    handleReceivedBlock(state, conn, block, data.subarray(from, from + length), now, out);
    from += length;
  }
  requeueBlocks(
    fetching,
    conn,
    requested.filter((_, at) => !isIncluded(at)),
  );
  return true;
}

function requeueBlocks(fetching: ReaderFetchState, conn: ConnId, blocks: readonly number[]): void {
  for (const block of blocks.toReversed()) {
    const slot = fetching.slots.get(block);
    if (slot !== undefined) requeueOmittedSlot(fetching, slot, conn); // moves it to the front of the queue
  }
}

const SINGLE_BLOCK_BITMAP = Uint8Array.of(1);
const EMPTY_BITMAP = new Uint8Array();

/** Delays the next request for these blocks, because the server is temporarily too busy to send them. */
export function deferBlockRequests(
  { fetching }: ReaderState,
  conn: ConnId,
  blocks: readonly number[],
  { mono }: Now,
): void {
  for (const block of blocks) {
    const slot = fetching?.slots.get(block);
    if (fetching !== null && slot !== undefined)
      deferSlot(fetching, slot, conn, (mono + BUSY_BACKOFF_MS) as MonoMs);
  }
}
const BUSY_BACKOFF_MS = 500;

/**
 * Starts verifying the hash of a received block. When downloading a tree, the disk write verifies it; otherwise we ask
 * the driver to compute the hash.
 */
export function handleReceivedBlock(
  state: ReaderState,
  conn: ConnId,
  block: number,
  data: Uint8Array,
  now: Now,
  out: Effect[],
): void {
  const { found, fetching, config } = state;
  const slot = fetching?.slots.get(block);
  if (found === null || slot === undefined) return;
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  if (slot.receivedOn !== null) return; // another server has already sent this block
  slot.receivedOn = conn;
  const { index } = found;
  const { entry, offset, length } = locateBlock(index, block);
  if (data.length !== length) return handleCorruptBlock(state, slot, conn, now, out);
  const bytes = config.wanted.kind === "blocks" && canShareBuffer(data) ? data : copyOfBytes(data);
  const op = registerOperation(state, { kind: "block", conn, block, bytes });
  if (config.wanted.kind !== "tree") return void out.push({ kind: "digest", op, bytes });
  const { root, name, stage } = config.wanted;
  const location = { root, name, stage, file: pathOf(index, entry), offset };
  const request = { kind: "copy_block", ...location, hash: hashOfBlock(index, block), bytes } as const;
  out.push({ kind: "disk", op, request });
}

/**
 * Returns true if a block is a large enough part of its message to keep the whole buffer alive instead of being copied.
 * The other blocks of the message stay in use for about as long.
 */
function canShareBuffer({ length, buffer }: Uint8Array): boolean {
  return length * MESSAGE_TO_BLOCK_RATIO_MAX >= buffer.byteLength;
}

/** Requeues a block that does not match the index, and stops using the server that sent it. */
function handleCorruptBlock(state: ReaderState, slot: ReadSlot, conn: ConnId, now: Now, out: Effect[]): void {
  if (state.fetching !== null) retrySlot(state.fetching, slot);
  if (state.blockSources !== null)
    recordBlockRefusal(state, state.blockSources, conn, slot, { of: "forged", isFinal: false }, now, out);
  else if (conn === state.conn)
    abandonCurrentServer(state, "index_invalid", "the server sent a corrupt block", out);
}

/**
 * Completes the verification of a block.
 *
 * @param failure the failure, or null if the block matches the index and, for a tree, has been written
 */
function completeBlock(
  state: ReaderState,
  { conn, block, bytes }: Extract<ReaderOperation, { kind: "block" }>,
  failure: { readonly code: "forged" | "disk"; readonly detail: string } | null,
  now: Now,
  out: Effect[],
): void {
  const { fetching, config } = state;
  if (fetching === null) return;
  if (failure?.code === "disk")
    return endRead(state, { ok: false, code: "local_disk", detail: failure.detail }, out);
  const slot = fetching.slots.get(block);
  if (slot?.receivedOn !== conn) return;
  if (failure !== null) return handleCorruptBlock(state, slot, conn, now, out);
  fetching.bytes += bytes.length;
  if (config.wanted.kind === "blocks") return deliverBlockResult(fetching, slot, okResult(bytes), out);
  fetching.slots.delete(block);
  if (config.wanted.kind === "file") fetching.blocks.set(block - fetching.first, bytes);
}

export function handleBlockDigest(
  state: ReaderState,
  pending: Extract<ReaderOperation, { kind: "block" }>,
  digest: Digest,
  now: Now,
  out: Effect[],
): void {
  const expectedHash = state.found === null ? "" : hashOfBlock(state.found.index, pending.block);
  const mismatch = { code: "forged", detail: "" } as const;
  completeBlock(state, pending, String(digest) === String(expectedHash) ? null : mismatch, now, out);
}

export function handleBlockWritten(
  state: ReaderState,
  pending: Extract<ReaderOperation, { kind: "block" }>,
  result: DiskResult,
  now: Now,
  out: Effect[],
): void {
  const code = !result.ok && result.code === "block_hash_mismatch" ? "forged" : "disk";
  completeBlock(state, pending, result.ok ? null : { code, detail: result.detail }, now, out);
}

/** Assembles the file, or finalises the tree on disk, once every block has arrived. */
function finish(state: ReaderState, found: VerifiedIndex, out: Effect[]): void {
  const { wanted } = state.config;
  const { index } = found;
  if (wanted.kind === "tree") {
    if (state.finishing) return;
    state.finishing = true;
    reportFetchProgress(state, out);
    const { root, name, stage } = wanted;
    const op: OpId = registerOperation(state, { kind: "finish" });
    return void out.push({ kind: "disk", op, request: { kind: "finish_copy", root, name, stage, index } });
  }
  if (wanted.kind !== "file") return;
  const entry = findFile(index, wanted.file);
  const bytes = new Uint8Array(wanted.mustExist || wanted.needsContent === true ? sizeOf(index, entry) : 0);
  for (const [at, block] of state.fetching?.blocks ?? []) bytes.set(block, at * index.blockBytes);
  completeRead(state, found, { bytes, executable: kindOf(index, entry) === KIND_EXECUTABLE }, out);
}

export function completeRead(
  state: ReaderState,
  { index, text, origin }: VerifiedIndex,
  file: { readonly bytes: Uint8Array; readonly executable: boolean } | null,
  out: Effect[],
): void {
  const { address } = origin;
  assert(address !== null, "a completed read has the address of the server that sent its index");
  endRead(state, { ok: true, index, text, file, origin: { ...origin, address } }, out);
}
