/**
 * Serves the requests that servers send to the uploader. The index comes from memory. Blocks are read from the source,
 * and the upload fails if they no longer match the index.
 */
import { assert } from "../../assert.ts";
import type { Effect } from "../../effect.ts";
import { firstBits, hashesOfBlocks, placesOf, wholeBlocks } from "../../index/some-blocks.ts";
import type { ConnId } from "../../ids.ts";
import type { PackedIndex } from "../../index/packed.ts";
import { placeOfBlock } from "../../index/view.ts";
import { send, speaks } from "../../rpc/links.ts";
import type { DiskResult } from "../../storage/request.ts";
import {
  type BlockHint,
  INDEX_NOT_FOUND,
  NO_SUCH_BLOCK,
  type Request,
  type Response,
} from "../../wire/message.ts";
import { findOwn, placeInSource } from "./own-blocks.ts";
import { report, type Source, type UploaderState, type Waiting } from "./state.ts";
import { operation } from "../../operations.ts";
import { serveSums } from "./sums.ts";
import { type ByteString, textOfByteString } from "../../text.ts";

export function serve(state: UploaderState, conn: ConnId, id: number, message: Request, out: Effect[]): void {
  if (message.type === "GetIndex") {
    for (const source of state.sources.values()) {
      if (source.index?.image !== message.image || source.text === null) continue;
      const { text } = source;
      const { sums } = message;
      if (sums === undefined || !speaks(state.links, conn, "index-differences"))
        return reply(state, conn, id, { type: "GetIndex", data: text }, out);
      const op = operation(state, { kind: "index", conn, request: id, text });
      return void out.push({ kind: "disk", op, request: { kind: "cut_index", text, sums } });
    }
    return reply(state, conn, id, { type: "Error", text: INDEX_NOT_FOUND }, out);
  }
  if (message.type === "GetBlock") return serveBlock(state, conn, id, message, out);
  if (message.type === "GetBlocks") return serveBlocks(state, conn, id, message, out);
  if (message.type === "GetSums") return serveSums(state, conn, id, message, out);
  reply(state, conn, id, { type: "Error", text: "not a server" }, out);
}

/** Responds with the delta against the server's index, or with the full index if no delta could be computed. */
export function indexCut(
  state: UploaderState,
  { conn, request, text }: Extract<Waiting, { kind: "index" }>,
  result: DiskResult,
  out: Effect[],
): void {
  const cut = result.ok && result.value.kind === "difference" ? result.value.bytes : null;
  const form = cut === null ? { data: text } : ({ data: cut, isDifference: true } as const);
  reply(state, conn, request, { type: "GetIndex", ...form }, out);
}

function serveBlock(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { hash, hint }: Extract<Request, { type: "GetBlock" }>,
  out: Effect[],
): void {
  if (readBlock(state, { conn, request: id, hash, tried: [] }, out, hint)) return;
  reply(state, conn, id, { type: "Error", text: NO_SUCH_BLOCK }, out);
}

/** Serves a batched block request. The server requests any block that we cannot supply this way individually. */
function serveBlocks(
  state: UploaderState,
  conn: ConnId,
  id: number,
  { image, blocks }: Extract<Request, { type: "GetBlocks" }>,
  out: Effect[],
): void {
  const source = [...state.sources.values()].find(
    ({ index, base }) => index?.image === image && base === null,
  );
  const index = source?.index ?? null;
  if (source === undefined || index === null || blocks.some((block) => block >= index.blockCount))
    return reply(state, conn, id, { type: "Error", text: "CantReadBlock" }, out);
  const places = placesIn(source, index, blocks);
  if (places === null) return reply(state, conn, id, { type: "Error", text: "CantReadBlock" }, out);
  const hashes = hashesOfBlocks(index, blocks);
  out.push({
    kind: "disk",
    op: operation(state, { kind: "blocks", conn, request: id, source, lengths: places.lengths }),
    request: {
      kind: "read_sources",
      root: source.root,
      hashes,
      unchecked: areNew(source, index, blocks),
      ...places,
    },
  });
}

/** Returns the file locations of the blocks, or null if the source is missing any of them. */
function placesIn(
  source: Source,
  index: PackedIndex,
  blocks: readonly number[],
): ReturnType<typeof placesOf> | null {
  if (source.prepared === null)
    return placesOf(
      index,
      blocks.map((block) => ({ location: placeOfBlock(index, block) })),
    );
  const places = blocks.flatMap((block) => placeInSource(source, index, block) ?? []);
  if (places.length < blocks.length) return null;
  return {
    files: places.map(({ file }) => file),
    offsets: places.map(({ offset }) => offset),
    lengths: places.map(({ length }) => length),
  };
}

/**
 * Marks blocks as sent, and returns true if none of them was sent before. We skip hashing on the first send, because
 * the server verifies each block. Only when it requests one again do we check whether the source has changed.
 */
function areNew(source: Source, { blockCount }: PackedIndex, blocks: readonly number[]): boolean {
  if (source.sentBlocks.length === 0) source.sentBlocks = new Uint8Array(Math.ceil(blockCount / 8));
  const { sentBlocks: given } = source;
  let count = 0;
  for (const block of blocks) {
    const bit = 1 << (block & 7);
    if (((given[block >> 3] ?? 0) & bit) !== 0) count += 1;
    given[block >> 3] = (given[block >> 3] ?? 0) | bit;
  }
  return count === 0;
}

export function blocksRead(
  state: UploaderState,
  { conn, request, source, lengths }: Extract<Waiting, { kind: "blocks" }>,
  result: DiskResult,
  out: Effect[],
): void {
  const data = result.ok && result.value.kind === "bytes" ? result.value.bytes : NO_BYTES;
  const count = wholeBlocks(lengths, data.length);
  if (count === 0) return reply(state, conn, request, { type: "Error", text: "CantReadBlock" }, out);
  reply(state, conn, request, { type: "GetBlocks", given: firstBits(count), data }, out);
  countServed(state, source, conn, data.length);
}

const NO_BYTES = new Uint8Array();

type BlockAsked = Omit<Extract<Waiting, { kind: "block" }>, "kind">;

/** Reads a block from the first untried source that has it. Returns false if there is no such source. */
function readBlock(
  state: UploaderState,
  asked: BlockAsked,
  out: Effect[],
  hint: BlockHint | null = null,
): boolean {
  const { hash, tried } = asked;
  const source = [...state.sources.values()].find(
    (each) => findOwn(each, hash, hint) >= 0 && !tried.includes(each),
  );
  if (source === undefined || source.index === null) return false;
  const place = placeInSource(source, source.index, findOwn(source, hash, hint));
  assert(place !== null, "a source can locate every block in its table");
  out.push({
    kind: "disk",
    op: operation(state, { kind: "block", ...asked, tried: [...tried, source] }),
    request: { kind: "read_source", root: source.root, ...place, hash },
  });
  return true;
}

/** Transient read errors. The request fails, and the server repeats it. */
const PASSING: readonly string[] = ["too_many_open", "queue_full"];

export function blockRead(state: UploaderState, asked: BlockAsked, result: DiskResult, out: Effect[]): void {
  const { conn, request, tried } = asked;
  if (result.ok) {
    assert(result.value.kind === "bytes", "reading a source block returns bytes");
    const data = result.value.bytes;
    reply(state, conn, request, { type: "GetBlock", data }, out);
    countServed(state, tried.at(-1), conn, data.length);
    return;
  }
  const isPassing = PASSING.includes(result.code);
  if (!isPassing && readBlock(state, asked, out)) return;
  reply(state, conn, request, { type: "Error", text: "CantReadBlock" }, out);
  if (!isPassing) blockLost(state, asked, result, out);
}

function countServed(state: UploaderState, source: Source | undefined, conn: ConnId, bytes: number): void {
  for (const transfer of state.transfers)
    if (transfer.source === source && transfer.conns.has(conn)) transfer.servedBytes += bytes;
}

/**
 * Handles a block that no source has any more: fails the transfers that need it, unless a server already has the whole
 * image.
 */
function blockLost(
  state: UploaderState,
  { conn, hash, tried }: BlockAsked,
  { code, detail }: Extract<DiskResult, { ok: false }>,
  out: Effect[],
): void {
  const failed = state.transfers.filter(
    ({ source, conns, finished, safe }) =>
      findOwn(source, hash) >= 0 && conns.has(conn) && finished === null && !safe,
  );
  if (failed.length === 0) return;
  for (const transfer of failed) transfer.hasLostBlock = true;
  const source = tried.at(-1)?.root ?? "";
  if (code !== "source_changed") return report(out, { type: "error", code, detail, source });
  const file = textOfByteString(detail as ByteString) ?? detail;
  report(out, { type: "error", code: "changed_while_uploaded", detail: file, source });
}

function reply(state: UploaderState, conn: ConnId, id: number, response_: Response, out: Effect[]): void {
  send(state.links, conn, { kind: "response", id, response: response_ }, out);
}
