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
import type { ConnId } from "../../../core/model/ids.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import { locateBlock } from "../../../core/index/accessors.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { DiskResult } from "../../../storage/disk-requests.ts";
import {
  type BlockHint,
  INDEX_NOT_FOUND,
  INDEX_OVER_LIMIT,
  NO_SUCH_BLOCK,
  type Request,
} from "../../../core/wire/messages/message-types.ts";
import { findSourceBlock, locateInSource } from "./block-lookup.ts";
import { emitReport, type UploadSource, type UploaderState, type UploaderOperation } from "../state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { countChangedBlocks } from "../progress/changed-bytes.ts";
import { serveChecksums } from "./checksums.ts";
import { serveDeltaRequest } from "./serve-deltas.ts";
import { sendUploaderResponse, transfersServedBy } from "./send-response.ts";
import { type ByteString, textOfByteString } from "../../../core/base/text.ts";

export function serveUploaderRequest(state: UploaderState, conn: ConnId, id: number, message: Request): void {
  if (message.type === "GetIndex") {
    for (const source of state.sources.values()) {
      if (source.index?.image !== message.image || source.text === null) continue;
      const { text } = source;
      const { sums, limit = Infinity } = message;
      if (sums === undefined || !connSupports(state.links, conn, "index-differences"))
        return sendUploaderResponse(state, conn, id, { type: "GetIndex", data: text }, source);
      const op = registerOperation(state, { kind: "index", conn, request: id, source, text, limit });
      return void state.effects.push({ kind: "disk", op, request: { kind: "cut_index", text, sums } });
    }
    return sendUploaderResponse(state, conn, id, { type: "Error", text: INDEX_NOT_FOUND });
  }
  if (message.type === "GetBlock") return serveBlock(state, conn, id, message);
  if (message.type === "GetBlocks") return serveBlocks(state, conn, id, message);
  if ("ranges" in message) return serveDeltaRequest(state, conn, id, message);
  if (message.type === "GetSums") return serveChecksums(state, conn, id, message);
  sendUploaderResponse(state, conn, id, { type: "Error", text: "not a server" });
}

/** Responds with the delta against the server's index, or with the full index if no delta could be computed. */
export function handleIndexDelta(
  state: UploaderState,
  { conn, request, source, text, limit }: Extract<UploaderOperation, { kind: "index" }>,
  result: DiskResult,
): void {
  const delta = result.ok && result.value.kind === "difference" ? result.value.bytes : null;
  const form = delta === null ? { data: text } : ({ data: delta, isDifference: true } as const);
  if (form.data.length > limit)
    return sendUploaderResponse(state, conn, request, { type: "Error", text: INDEX_OVER_LIMIT });
  sendUploaderResponse(state, conn, request, { type: "GetIndex", ...form }, source);
}

function serveBlock(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { hash, hint }: Extract<Request, { type: "GetBlock" }>,
): void {
  if (readBlock(state, { conn, request: id, hash, tried: [] }, hint)) return;
  sendUploaderResponse(state, conn, id, { type: "Error", text: NO_SUCH_BLOCK });
}

/**
 * Serves a request for several blocks at once. If we cannot supply a block in this response, the server requests it
 * again on its own.
 */
function serveBlocks(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { image, blocks }: Extract<Request, { type: "GetBlocks" }>,
): void {
  const source = [...state.sources.values()].find(
    ({ index, base }) => index?.image === image && base === null,
  );
  const index = source?.index ?? null;
  if (source === undefined || index === null || blocks.some((block) => block >= index.blockCount))
    return sendUploaderResponse(state, conn, id, { type: "Error", text: "CantReadBlock" });
  const locations = locateBlocks(source, index, blocks);
  if (locations === null)
    return sendUploaderResponse(state, conn, id, { type: "Error", text: "CantReadBlock" });
  countChangedBlocks(state, source, conn, blocks);
  const hashes = hashesOfBlocks(index, blocks);
  state.effects.push({
    kind: "disk",
    op: registerOperation(state, { kind: "blocks", conn, request: id, source, lengths: locations.lengths }),
    request: {
      kind: "read_sources",
      root: source.root,
      hashes,
      unchecked: markSent(source, index, blocks),
      ...locations,
    },
  });
}

/** Returns the file locations of the blocks, or null if the source is missing any of them. */
function locateBlocks(
  source: UploadSource,
  index: PackedIndex,
  blocks: readonly number[],
): ReturnType<typeof blockLocationArrays> | null {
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

/**
 * Marks blocks as sent, and returns true if none of them was sent before. We skip hashing on the first send, because
 * the server verifies each block. Only when it requests one again do we check whether the source has changed.
 */
function markSent(source: UploadSource, { blockCount }: PackedIndex, blocks: readonly number[]): boolean {
  if (source.sentBlocks.length === 0) source.sentBlocks = new Uint8Array(Math.ceil(blockCount / 8));
  const { sentBlocks } = source;
  let count = 0;
  for (const block of blocks) {
    const bit = 1 << (block & 7);
    if (((sentBlocks[block >> 3] ?? 0) & bit) !== 0) count += 1;
    sentBlocks[block >> 3] = (sentBlocks[block >> 3] ?? 0) | bit;
  }
  return count === 0;
}

export function handleBlocksRead(
  state: UploaderState,
  { conn, request, source, lengths }: Extract<UploaderOperation, { kind: "blocks" }>,
  result: DiskResult,
): void {
  const data = result.ok && result.value.kind === "bytes" ? result.value.bytes : NO_BYTES;
  const count = countWholeBlocks(lengths, data.length);
  if (count === 0)
    return sendUploaderResponse(state, conn, request, { type: "Error", text: "CantReadBlock" });
  sendUploaderResponse(state, conn, request, { type: "GetBlocks", given: prefixBitmap(count), data }, source);
  countServed(state, source, conn, data.length);
}

const NO_BYTES = new Uint8Array();

type PendingBlockRead = Omit<Extract<UploaderOperation, { kind: "block" }>, "kind">;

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
  const location = locateInSource(source, source.index, block);
  assert(location !== null, "a source can locate every block in its table");
  state.effects.push({
    kind: "disk",
    op: registerOperation(state, { kind: "block", ...pending, tried: [...tried, source] }),
    request: { kind: "read_source", root: source.root, ...location, hash },
  });
  return true;
}

/**
 * Errors from reading a block that are temporary. They fail only the current request, which the server then repeats.
 */
const TRANSIENT_ERRORS: readonly string[] = ["too_many_open", "queue_full"];

export function handleBlockRead(state: UploaderState, pending: PendingBlockRead, result: DiskResult): void {
  const { conn, request, tried } = pending;
  if (result.ok) {
    assert(result.value.kind === "bytes", "reading a source block returns bytes");
    const data = result.value.bytes;
    sendUploaderResponse(state, conn, request, { type: "GetBlock", data }, tried.at(-1));
    countServed(state, tried.at(-1), conn, data.length);
    return;
  }
  const isTransient = TRANSIENT_ERRORS.includes(result.code);
  if (!isTransient && readBlock(state, pending)) return;
  sendUploaderResponse(state, conn, request, { type: "Error", text: "CantReadBlock" });
  if (!isTransient) handleLostBlock(state, pending, result);
}

function countServed(
  state: UploaderState,
  source: UploadSource | undefined,
  conn: ConnId,
  bytes: number,
): void {
  for (const transfer of transfersServedBy(state, source, conn)) transfer.servedBytes += bytes;
}

/**
 * Handles a block that no source has any more: fails the transfers that need it, unless a server already has the whole
 * image.
 */
function handleLostBlock(
  state: UploaderState,
  { conn, hash, tried }: PendingBlockRead,
  { code, detail }: Extract<DiskResult, { ok: false }>,
): void {
  const failed = state.transfers.filter(
    ({ source, conns, finished, safe }) =>
      findSourceBlock(source, hash) >= 0 && conns.has(conn) && finished === null && !safe,
  );
  if (failed.length === 0) return;
  for (const transfer of failed) transfer.hasLostBlock = true;
  const source = tried.at(-1)?.root ?? "";
  if (code !== "source_changed") return emitReport(state, { type: "error", code, detail, source });
  const file = textOfByteString(detail as ByteString) ?? detail;
  emitReport(state, { type: "error", code: "changed_while_uploaded", detail: file, source });
}
