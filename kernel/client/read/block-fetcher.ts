/**
 * Requests, verifies and stores the blocks that a reader needs.
 *
 * A file or tree is fetched from the current server, one window of requests at a time. A long-lived reader, which backs
 * a mount, fetches the blocks that its driver requests, and may use any server.
 */
import { assert } from "../../core/base/assert.ts";
import type { Event } from "../../boundary/event.ts";
import type { ConnId, Digest, MonoMs } from "../../core/model/ids.ts";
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
  hasOutstandingRequests,
  isAtRequestLimit,
  connSupports,
} from "../../rpc/connections.ts";
import { receivedRatioOf } from "../../rpc/compression.ts";
import { MAY_NOT_READ } from "../../boundary/security-mode.ts";
import { okResult } from "../../core/base/result.ts";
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
  recordBlockRefusal,
  checkBlockTimeouts,
  isRequestedByNumber,
  requestsInFlight,
} from "./block-sources.ts";
import { fillBatchWindow, takeNextBatch, adjustBatchSize, READ_WINDOW } from "./request-sizing.ts";
import {
  retrySlot,
  createReaderFetchState,
  fillBlockWindow,
  nextSlotToRequest,
  deferSlot,
  moveSlotToBackoff,
  type ReadSlot,
  queueBlock,
  requeueOmittedSlots,
} from "./block-queue.ts";
import {
  restartWithVersion,
  endRead,
  type VerifiedIndex,
  type ReaderBlockSources,
  abandonCurrentServer,
  type ReaderState,
  type ReaderRequestTag,
  type OperationOf,
  failRead,
  sendReaderRequest,
  startDiskRequest,
} from "./state.ts";
import { needsMtimes, beginMtimeFetch, cancelMtimeRequest } from "./fetch-mtimes.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import {
  blockLocationArrays,
  bytesOfGivenBlocks,
  hashesOfBlocks,
} from "../../core/index/blocks/block-batch.ts";
import { hasBit } from "../../core/base/bitmap.ts";
import { hasCheckedNames } from "./check-names.ts";

export const READER_TICK_MS = 250;
const MESSAGE_TO_BLOCK_RATIO_MAX = 5; // a response holds four full blocks plus a header
const IDLE_TICK_MS = 60_000;
const BUSY_BACKOFF_MS = 500;
const MOUNT_BATCH_BYTES_MAX = 128 * 1024;

/** Acts on a verified index: finishes if the index is all we need, and otherwise determines which blocks to fetch. */
export function beginBlockFetch(state: ReaderState, found: VerifiedIndex): void {
  const { wanted } = state.config;
  const { index } = found;
  const isSameImage = state.found?.index.image === index.image;
  if (state.fetching !== null && !isSameImage && wanted.kind === "tree") {
    // This server has a different version. Keep the partly downloaded tree and switch servers, because an untried one
    // may still have the version that we started with.
    if (state.untried.length > 0)
      return abandonCurrentServer(state, "gone", "the server now has a different version");
    state.current = true;
    return restartWithVersion(state, found);
  }
  state.found = found;
  state.current = true;
  if (state.isRestarting) return;
  if (state.fetching !== null && isSameImage) return;
  if (wanted.kind === "index") return completeRead(state, found, null);
  if (wanted.kind === "tree") {
    state.fetching = createReaderFetchState(0, index.blockCount);
    return;
  }
  if (index.hashName !== "blake2b/256") return failRead(state, "unsupported", index.hashName);
  if (wanted.kind === "blocks") {
    state.mtimeFetch = needsMtimes(wanted.times, found) ? beginMtimeFetch(state, index) : null;
    return state.mtimeFetch === null ? openForBlocks(state) : undefined;
  }
  const name = textOfByteString(wanted.file) ?? wanted.file;
  const obstacle = obstacleAt(index, wanted.file);
  if (obstacle !== null) return failRead(state, obstacle, name);
  const entry = findFile(index, wanted.file);
  if (entry < 0 && wanted.mustExist) return failRead(state, "no_such_file", name);
  if (entry < 0) return completeRead(state, found, null);
  if (found.content?.file === wanted.file)
    return completeRead(state, found, {
      bytes: found.content.bytes.slice(),
      executable: found.content.executable,
    });
  const first = firstBlockOf(index, entry);
  const count = wanted.mustExist || wanted.needsContent === true ? firstBlockOf(index, entry + 1) - first : 0;
  state.fetching = createReaderFetchState(first, count);
}

/**
 * Signals that a long-lived reader is ready for block requests, once the modification times have arrived or been given
 * up.
 */
export function openForBlocks(state: ReaderState): void {
  const { mtimeFetch } = state;
  if (mtimeFetch !== null) {
    if (mtimeFetch.from === mtimeFetch.times.length) state.times = mtimeFetch.times;
    cancelMtimeRequest(state, mtimeFetch.conn);
    state.mtimeFetch = null;
  }
  state.fetching = createReaderFetchState(0, 0);
  openBlockSources(state);
  state.effects.push({ kind: "ready" });
}

/** Restarts the download after the partial copy of the previous version has been deleted. */
export function restartTreeFetch(state: ReaderState): void {
  state.isRestarting = false;
  if (state.found !== null) state.fetching = createReaderFetchState(0, state.found.index.blockCount);
}

/** Reports the progress of a tree download if it has changed since the last report. */
export function reportFetchProgress({ config, found, fetching, pendingResult, effects }: ReaderState): void {
  if (found === null || fetching === null || pendingResult !== null || config.wanted.kind !== "tree") return;
  if (fetching.reportedBytes === fetching.bytes) return;
  fetching.reportedBytes = fetching.bytes;
  const progress = { path: config.path, bytes: fetching.bytes, bytesTotal: found.index.totalBytes };
  effects.push({ kind: "report", report: { type: "fetching", ...progress } });
}

/** Sends requests for the queued blocks, and finishes a file or tree once all of its blocks have arrived. */
export function planBlockRequests(state: ReaderState): void {
  const { found, fetching } = state;
  if (found === null || fetching === null || state.pendingResult !== null) return;
  if (!hasCheckedNames(state, found.index, fetching)) return;
  if (supportsBatchRequests(state)) fillBatchWindow(fetching, found.index);
  else fillBlockWindow(fetching, READ_WINDOW);
  if (fetching.slots.size === 0 && state.blockSources === null) return finish(state, found);
  for (let slot = nextSlotToRequest(fetching); slot !== null; slot = nextSlotToRequest(fetching)) {
    const source = chooseConnection(state, slot);
    if (source === "busy") return;
    if (source !== "none") {
      if (!requestBlock(state, source, found, slot)) return;
    } else if (!failIfGone(state, slot)) moveSlotToBackoff(fetching, slot);
  }
}

/**
 * Chooses the connection for a block request. A file or tree uses only the current server, if it has the right version.
 */
function chooseConnection(state: ReaderState, slot: ReadSlot): SourceChoice {
  if (state.blockSources !== null) return chooseBlockSource(state, state.blockSources, slot);
  const { current, conn, links } = state;
  return current && conn !== null && requestsInFlight(links, conn) < READ_WINDOW ? conn : "busy";
}

/** Returns true if the current server supports requests for several blocks at once, identified by block number. */
function supportsBatchRequests({ conn, links, fetching }: ReaderState): boolean {
  return conn !== null && conn !== fetching?.byHash && connSupports(links, conn, "many-blocks");
}

/**
 * Requests a block, batched with the next queued blocks if the server supports that. Returns false if nothing was sent.
 */
function requestBlock(state: ReaderState, conn: ConnId, { index }: VerifiedIndex, slot: ReadSlot): boolean {
  const { links, blockSources, fetching } = state;
  if (fetching === null || isAtRequestLimit(links, conn)) return false;
  const isByNumber = (each: ReadSlot): boolean =>
    blockSources === null
      ? supportsBatchRequests(state)
      : isRequestedByNumber(state, blockSources, each, conn);
  if (!isByNumber(slot)) {
    slot.requestedOn = [...slot.requestedOn, conn];
    return sendReaderRequest(state, { conn, what: slot.block }, buildHashRequest(state, index, slot.block));
  }
  const bytesMax =
    blockSources === null
      ? Math.min(responseBytesMaxOf(links, conn), fetching.batchBytes)
      : MOUNT_BATCH_BYTES_MAX;
  const blocks = takeNextBatch(fetching, index, slot, conn, bytesMax, isByNumber);
  const request = { type: "GetBlocks", image: index.image, path: state.config.path, blocks } as const;
  return sendReaderRequest(state, { conn, what: slot.block, blocks }, request);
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
): void {
  const { found, fetching, config } = state;
  assert(found !== null && fetching !== null, "blocks are requested only after the index is known");
  assert(config.wanted.kind === "blocks", "only a long-lived reader accepts block requests from its driver");
  assert(first + count <= found.index.blockCount, "the requested blocks are within the index");
  const until = (state.now.mono + config.wanted.blockMs) as MonoMs;
  for (let block = first; block < first + count; block++) queueBlock(fetching, block, until, isAhead);
  state.tickAt = Math.min(state.tickAt, state.now.mono + READER_TICK_MS) as MonoMs;
}

/**
 * Sends stalled block requests again to other servers. If no block is outstanding, schedules the next check after a
 * longer delay.
 */
export function retryStalledBlocks(state: ReaderState, blockSources: ReaderBlockSources): void {
  const { found, fetching } = state;
  if (found === null || fetching === null) return;
  for (const slot of checkBlockTimeouts(state, blockSources, fetching)) {
    const source = chooseBlockSource(state, blockSources, slot);
    if (typeof source !== "string") requestBlock(state, source, found, slot);
  }
  if (fetching.slots.size === 0 && !hasOutstandingRequests(state.links))
    state.tickAt = (state.now.mono + IDLE_TICK_MS) as MonoMs;
}

/** Handles the response to a block request that was made for a mount. */
export function handleSourceResponse(state: ReaderState, tag: ReaderRequestTag, response: Response): void {
  const { conn, what, blocks } = tag;
  if (typeof what !== "number") return;
  const requested = blocks ?? [what];
  const method = blocks === undefined ? "hash" : "number";
  const connection = state.blockSources?.connections.get(conn);
  if (acceptResponseBlocks(state, conn, requested, response)) {
    if (connection !== undefined) connection.method = method;
    return;
  }
  const error = response.type === "Error" ? response.text : null;
  if (error !== null && isTransientError(error)) return deferBlockRequests(state, conn, requested);
  const of = error !== null || response.type === "GetBlocks" ? method : "forged";
  const refusal = { of, isFinal: error === NO_SUCH_BLOCK, isForbidden: error === MAY_NOT_READ } as const;
  for (const slot of slotsOf(state, requested)) recordBlockRefusal(state, conn, slot, refusal);
}

/** Returns the slots of those blocks that are still outstanding. */
function slotsOf({ fetching }: ReaderState, blocks: readonly number[]): readonly ReadSlot[] {
  return blocks.flatMap((block) => fetching?.slots.get(block) ?? []);
}

/** Handles the response to a batched block request for a file or tree. */
export function handleBatchResponse(
  state: ReaderState,
  conn: ConnId,
  blocks: readonly number[],
  response: Response,
): void {
  const { fetching, links, now } = state;
  if (fetching === null) return;
  if (acceptResponseBlocks(state, conn, blocks, response))
    return adjustBatchSize(fetching, responseBytesMaxOf(links, conn), receivedRatioOf(links, conn), now.mono);
  if (response.type === "Error" && isTransientError(response.text))
    return deferBlockRequests(state, conn, blocks);
  // The server may have switched to another version, which invalidates our block numbers. Request blocks by hash
  // instead, which still works for unchanged files.
  fetching.byHash = conn;
  fetching.batchBytes = CREDIT_UNIT_BYTES;
  requeueOmittedSlots(fetching, slotsOf(state, blocks), conn);
}

/**
 * Accepts the blocks in a response and requeues the omitted ones. Returns false if it has none of the requested blocks.
 */
function acceptResponseBlocks(
  state: ReaderState,
  conn: ConnId,
  requested: readonly number[],
  response: Response,
): boolean {
  const { found, fetching } = state;
  if (found === null || fetching === null) return false;
  if (response.type !== "GetBlock" && response.type !== "GetBlocks") return false;
  const bitmap = response.type === "GetBlock" ? [1] : response.given;
  const isIncluded = (at: number): boolean => ((bitmap[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  const included = requested.filter((_, at) => isIncluded(at));
  const omitted = requested.filter((_, at) => !isIncluded(at));
  if (included.length === 0) return false;
  let from = 0;
  for (const block of writeBatch(state, conn, included, response.data) ? [] : included) {
    const { length } = locateBlock(found.index, block);
    handleReceivedBlock(state, conn, block, response.data.subarray(from, from + length));
    from += length;
  }
  requeueOmittedSlots(fetching, slotsOf(state, omitted), conn);
  return true;
}

/** Writes the blocks of a tree with one disk request. Returns false unless there are several, all complete and awaited. */
function writeBatch(state: ReaderState, conn: ConnId, blocks: readonly number[], bytes: Uint8Array): boolean {
  const { found, fetching, config } = state;
  if (found === null || fetching === null || config.wanted.kind !== "tree" || blocks.length < 2) return false;
  const { index } = found;
  const slots = slotsOf(state, blocks).filter(({ receivedOn }) => receivedOn === null);
  if (slots.length < blocks.length || bytes.length !== bytesOfGivenBlocks(index, blocks, null)) return false;
  for (const slot of slots) {
    slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
    slot.receivedOn = conn;
  }
  const { root, name, stage } = config.wanted;
  const ranges = blockLocationArrays(
    index,
    blocks.map((block) => ({ location: locateBlock(index, block) })),
  );
  const data = { ...ranges, hashes: hashesOfBlocks(index, blocks), bytes };
  const backlogBytes = index.totalBytes - fetching.bytes;
  startDiskRequest(
    state,
    { kind: "blocks", conn, blocks },
    { kind: "copy_blocks", root, name, stage, ...data, backlogBytes },
  );
  return true;
}

/** Delays the next request for these blocks, because the server is temporarily too busy to send them. */
export function deferBlockRequests(state: ReaderState, conn: ConnId, blocks: readonly number[]): void {
  const { fetching, now } = state;
  const until = (now.mono + BUSY_BACKOFF_MS) as MonoMs;
  if (fetching !== null) for (const slot of slotsOf(state, blocks)) deferSlot(fetching, slot, conn, until);
}

/**
 * Starts verifying the hash of a received block. When downloading a tree, the disk write verifies it; otherwise we ask
 * the driver to compute the hash.
 */
export function handleReceivedBlock(state: ReaderState, conn: ConnId, block: number, data: Uint8Array): void {
  const { found, fetching, config } = state;
  const slot = fetching?.slots.get(block);
  if (found === null || slot === undefined) return;
  slot.requestedOn = slot.requestedOn.filter((each) => each !== conn);
  if (slot.receivedOn !== null) return; // another server has already sent this block
  slot.receivedOn = conn;
  const { index } = found;
  const { entry, offset, length } = locateBlock(index, block);
  if (data.length !== length) return handleCorruptBlock(state, slot, conn);
  const bytes = config.wanted.kind === "blocks" && canShareBuffer(data) ? data : copyOfBytes(data);
  const op = registerOperation(state, { kind: "block", conn, block, bytes });
  if (config.wanted.kind !== "tree") return void state.effects.push({ kind: "digest", op, bytes });
  const { root, name, stage } = config.wanted;
  const location = { root, name, stage, file: pathOf(index, entry), offset };
  const request = { kind: "copy_block", ...location, hash: hashOfBlock(index, block), bytes } as const;
  state.effects.push({ kind: "disk", op, request });
}

/**
 * Returns true if a block is a large enough part of its message to keep the whole buffer alive instead of being copied.
 * The other blocks of the message stay in use for about as long.
 */
function canShareBuffer({ length, buffer }: Uint8Array): boolean {
  return length * MESSAGE_TO_BLOCK_RATIO_MAX >= buffer.byteLength;
}

/** Requeues a block that does not match the index, and stops using the server that sent it. */
function handleCorruptBlock(state: ReaderState, slot: ReadSlot, conn: ConnId): void {
  reportCorruptBlock(state, slot.block, conn);
  if (state.fetching !== null) retrySlot(state.fetching, slot);
  if (state.blockSources !== null) recordBlockRefusal(state, conn, slot, { of: "forged", isFinal: false });
  else if (conn === state.conn && state.found !== null) {
    const { index } = state.found;
    const file = pathOf(index, locateBlock(index, slot.block).entry);
    const name = textOfByteString(file) ?? escapeBytes(file);
    abandonCurrentServer(state, "index_invalid", `the server sent a corrupt block of ${name}`);
  }
}

/** Servers do not hash the blocks that they send, so they need this report to find bit rot before the next scrub. */
function reportCorruptBlock(state: ReaderState, block: number, conn: ConnId): void {
  const { found, config, links } = state;
  const isInUse = state.pendingResult === null && (state.blockSources !== null || conn === state.conn);
  if (found === null || !isInUse || !connSupports(links, conn, "many-blocks")) return;
  const blocks = [block];
  const request = { type: "GetBlocks", image: found.index.image, path: config.path, blocks } as const;
  sendReaderRequest(state, { conn, what: block, blocks }, { ...request, wasCorrupt: true });
}

/** Completes the verification of a block. A valid block of a tree has also been written. */
function completeBlock(
  state: ReaderState,
  { conn, block, bytes }: { readonly conn: ConnId; readonly block: number; readonly bytes?: Uint8Array },
  isValid: boolean,
): void {
  const { found, fetching, config } = state;
  const slot = fetching?.slots.get(block);
  if (found === null || fetching === null || slot?.receivedOn !== conn) return;
  if (!isValid) return handleCorruptBlock(state, slot, conn);
  fetching.bytes += locateBlock(found.index, block).length;
  if (config.wanted.kind === "blocks" && bytes) return deliverBlockResult(state, slot, okResult(bytes));
  fetching.slots.delete(block);
  if (config.wanted.kind === "file" && bytes) fetching.blocks.set(block - fetching.first, bytes);
}

export function handleBlockDigest(state: ReaderState, pending: OperationOf<"block">, digest: Digest): void {
  const expectedHash = state.found === null ? "" : hashOfBlock(state.found.index, pending.block);
  completeBlock(state, pending, String(digest) === String(expectedHash));
}

export function handleBlockWritten(
  state: ReaderState,
  pending: OperationOf<"block" | "blocks">,
  result: DiskResult,
): void {
  if (!result.ok && result.code !== "block_hash_mismatch") {
    if (state.fetching !== null) failRead(state, "local_disk", result.detail);
  } else if (pending.kind === "block") completeBlock(state, pending, result.ok);
  else {
    assert(result.ok && result.value.kind === "found", "a batch reports its valid blocks");
    for (const [at, block] of pending.blocks.entries())
      completeBlock(state, { conn: pending.conn, block }, hasBit(result.value.found, at));
  }
}

/** Assembles the file, or finalises the tree on disk, once every block has arrived. */
function finish(state: ReaderState, found: VerifiedIndex): void {
  const { wanted } = state.config;
  const { index } = found;
  if (wanted.kind === "tree") {
    if (state.finishing) return;
    state.finishing = true;
    reportFetchProgress(state);
    const { root, name, stage } = wanted;
    return startDiskRequest(state, { kind: "finish" }, { kind: "finish_copy", root, name, stage, index });
  }
  if (wanted.kind !== "file") return;
  const entry = findFile(index, wanted.file);
  const bytes = new Uint8Array(wanted.mustExist || wanted.needsContent === true ? sizeOf(index, entry) : 0);
  for (const [at, block] of state.fetching?.blocks ?? []) bytes.set(block, at * index.blockBytes);
  completeRead(state, found, { bytes, executable: kindOf(index, entry) === KIND_EXECUTABLE });
}

export function completeRead(
  state: ReaderState,
  { index, text, provenance }: VerifiedIndex,
  file: { readonly bytes: Uint8Array; readonly executable: boolean } | null,
): void {
  const { address } = provenance;
  assert(address !== null, "a completed read has the address of the server that sent its index");
  endRead(state, { ok: true, index, text, file, provenance: { ...provenance, address } });
}
