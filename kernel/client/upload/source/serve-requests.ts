/**
 * Serves the requests that servers send to the uploader. The index comes from memory. Blocks are read from the source,
 * and the upload fails if they no longer match the index.
 */
import { assert } from "../../../core/base/assert.ts";
import {
  prefixBitmap,
  hashesOfBlocks,
  blockLocationArrays,
  countWholeBlocks,
} from "../../../core/index/blocks/block-batch.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import { locateBlock } from "../../../core/index/accessors.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { BlockRanges } from "../../../storage/disk-requests.ts";
import {
  type BlockHint,
  INDEX_NOT_FOUND,
  INDEX_OVER_LIMIT,
  NO_SUCH_BLOCK,
  type Request,
} from "../../../core/wire/messages/message-types.ts";
import { findSourceBlock, locateInSource, addBlocks } from "./block-lookup.ts";
import type { UploadSource, UploaderState, OperationOf, Requester } from "../state.ts";
import { countChangedBlocks } from "../progress/changed-bytes.ts";
import { serveChecksums } from "./checksums.ts";
import { forwardOrRefuse } from "./forward-requests.ts";
import { serveDeltaRequest } from "./serve-deltas.ts";
import { sendUploaderResponse, CANT_READ_BLOCK, refuseRequest } from "./send-response.ts";
import { type ByteString, textOfByteString } from "../../../core/base/text.ts";
import { emitReport, startDiskRequest } from "../effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { uploadResponseBytesMaxOf } from "../../../core/index/block-size.ts";

export function serveUploaderRequest(state: UploaderState, requester: Requester, message: Request): void {
  if (message.type === "GetIndex") return serveIndex(state, requester, message);
  if (message.type === "GetBlocks") return serveBlocks(state, requester, message);
  if ("ranges" in message) return serveDeltaRequest(state, requester, message);
  if (message.type === "GetSums") return serveChecksums(state, requester, message);
  if (message.type !== "GetBlock") return refuseRequest(state, requester, "not a server");
  if (!readBlock(state, { ...requester, hash: message.hash, tried: [] }, message.hint))
    forwardOrRefuse(state, requester, message, NO_SUCH_BLOCK);
}

function serveIndex(
  state: UploaderState,
  requester: Requester,
  message: Extract<Request, { type: "GetIndex" }>,
): void {
  const { image, sums, limit = Infinity } = message;
  for (const source of state.sources.values()) {
    const { index, text } = source;
    if (index?.image !== image || text === null) continue;
    if (sums === undefined || !connSupports(state.links, requester.conn, "index-differences"))
      return sendUploaderResponse(state, requester, { type: "GetIndex", data: text }, source);
    const pending = { kind: "index", ...requester, source, text, limit } as const;
    return startDiskRequest(state, pending, { kind: "cut_index", text, sums });
  }
  forwardOrRefuse(state, requester, message, INDEX_NOT_FOUND);
}

/** Responds with the delta against the server's index, or with the full index if no delta could be computed. */
export function handleIndexDelta(
  state: UploaderState,
  pending: OperationOf<"index">,
  result: DiskResult,
): void {
  const delta = result.ok && result.value.kind === "difference" ? result.value.bytes : null;
  const form = delta === null ? { data: pending.text } : ({ data: delta, isDifference: true } as const);
  if (form.data.length > pending.limit) return refuseRequest(state, pending, INDEX_OVER_LIMIT);
  sendUploaderResponse(state, pending, { type: "GetIndex", ...form }, pending.source);
}

/**
 * Serves a request for several blocks at once. If we cannot supply a block in this response, the server requests it
 * again on its own.
 */
function serveBlocks(
  state: UploaderState,
  requester: Requester,
  { image, blocks: requested }: Extract<Request, { type: "GetBlocks" }>,
): void {
  const source = [...state.sources.values()].find(
    ({ index, base }) => index?.image === image && base === null,
  );
  const index = source?.index ?? null;
  if (source === undefined || index === null || requested.some((block) => block >= index.blockCount))
    return refuseRequest(state, requester, CANT_READ_BLOCK);
  const lengths = requested.map((block) => locateBlock(index, block).length);
  const blocks = requested.slice(0, countWholeBlocks(lengths, uploadResponseBytesMaxOf(index)));
  const locations = locateBlocks(source, index, blocks);
  if (locations === null) return refuseRequest(state, requester, CANT_READ_BLOCK);
  countChangedBlocks(state, source, requester.conn, blocks);
  // Skip hashing on the first send, because the server verifies each block. Only when it requests one again do we check
  // whether the source has changed.
  const unchecked = addBlocks(source.sent, index, blocks).length === blocks.length;
  const hashes = hashesOfBlocks(index, blocks);
  const request = { kind: "read_sources", root: source.root, hashes, unchecked, ...locations } as const;
  startDiskRequest(state, { kind: "blocks", ...requester, source, lengths: locations.lengths }, request);
}

/** Returns the file locations of the blocks, or null if the source is missing any of them. */
function locateBlocks(
  source: UploadSource,
  index: PackedIndex,
  blocks: readonly number[],
): BlockRanges | null {
  if (source.prepared === null)
    return blockLocationArrays(
      index,
      blocks.map((block) => ({ location: locateBlock(index, block) })),
    );
  const locations = blocks.flatMap((block) => locateInSource(source, index, block) ?? []);
  if (locations.length < blocks.length) return null;
  return {
    files: locations.map(({ file }) => file),
    offsets: locations.map(({ offset }) => offset),
    lengths: locations.map(({ length }) => length),
  };
}

export function handleBlocksRead(
  state: UploaderState,
  pending: OperationOf<"blocks">,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const count = countWholeBlocks(pending.lengths, data.length);
  if (count === 0) return refuseRequest(state, pending, CANT_READ_BLOCK);
  const given = prefixBitmap(count);
  sendUploaderResponse(state, pending, { type: "GetBlocks", given, data }, pending.source);
}

type PendingBlockRead = Omit<OperationOf<"block">, "kind" | "source">;

/**
 * Reads a requested block from the first local source directory that has it and has not been tried yet. Returns false
 * if there is none.
 */
function readBlock(state: UploaderState, pending: PendingBlockRead, hint: BlockHint | null = null): boolean {
  const { hash, tried } = pending;
  const source = [...state.sources.values()].find(
    (each) => findSourceBlock(each, hash, hint) >= 0 && !tried.includes(each),
  );
  if (source === undefined || source.index === null) return false;
  const block = findSourceBlock(source, hash, hint);
  countChangedBlocks(state, source, pending.conn, [block]);
  if (source.content !== null) {
    sendUploaderResponse(state, pending, { type: "GetBlock", data: source.content.bytes.slice() }, source);
    return true;
  }
  const location = locateInSource(source, source.index, block);
  assert(location !== null, "a source can locate every block in its table");
  const request = { kind: "read_source", root: source.root, ...location, hash } as const;
  startDiskRequest(state, { ...pending, kind: "block", source, tried: [...tried, source] }, request);
  return true;
}

/**
 * Errors from reading a block that are temporary. They fail only the current request, which the server then repeats.
 */
const TRANSIENT_ERRORS: readonly string[] = ["too_many_open", "queue_full"];

export function handleBlockRead(
  state: UploaderState,
  pending: OperationOf<"block">,
  result: DiskResult,
): void {
  if (result.ok) {
    assert(result.value.kind === "bytes", "reading a source block returns bytes");
    return sendUploaderResponse(
      state,
      pending,
      { type: "GetBlock", data: result.value.bytes },
      pending.source,
    );
  }
  const isTransient = TRANSIENT_ERRORS.includes(result.code);
  if (!isTransient && readBlock(state, pending)) return;
  refuseRequest(state, pending, CANT_READ_BLOCK);
  if (!isTransient) handleLostBlock(state, pending, result);
}

/**
 * Handles a block that no source has any more: fails the transfers that need it, unless a server already has the whole
 * image.
 */
function handleLostBlock(
  state: UploaderState,
  { conn, hash, source: { root: source } }: OperationOf<"block">,
  { code, detail }: Extract<DiskResult, { ok: false }>,
): void {
  const failed = state.transfers.filter(
    (each) =>
      findSourceBlock(each.source, hash) >= 0 &&
      each.conns.has(conn) &&
      each.finished === null &&
      each.receipts.size === 0,
  );
  if (failed.length === 0) return;
  for (const transfer of failed) transfer.hasLostBlock = true;
  if (code !== "source_changed") return emitReport(state, { type: "error", code, detail, source });
  const file = textOfByteString(detail as ByteString) ?? detail;
  emitReport(state, { type: "error", code: "changed_while_uploaded", detail: file, source });
}
