/** Answers of an uploader: the index from memory, blocks from the source, as long as they are what was announced. */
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

/** The difference to the server's index, or the whole text where there is none. */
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

/** What of them cannot be served so is asked for one by one. */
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

/** Null when the source lacks one of them. */
function placesIn(
  source: Source,
  index: PackedIndex,
  blocks: readonly number[],
): ReturnType<typeof placesOf> | null {
  if (source.prepared === null)
    return placesOf(
      index,
      blocks.map((block) => ({ place: placeOfBlock(index, block) })),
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
 * Whether none of them was given to any server, and notes that they are. A server compares each block with its hash, and asks again
 * where it is another one: only then does the client look whether the source has changed.
 */
function areNew(source: Source, { blockCount }: PackedIndex, blocks: readonly number[]): boolean {
  if (source.given.length === 0) source.given = new Uint8Array(Math.ceil(blockCount / 8));
  const { given } = source;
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

/** From the first source that has the block and was not tried; false when there is none. */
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
  assert(place !== null, "a source has the blocks that it lists");
  out.push({
    kind: "disk",
    op: operation(state, { kind: "block", ...asked, tried: [...tried, source] }),
    request: { kind: "read_source", root: source.root, ...place, hash },
  });
  return true;
}

/** The request fails now, and the server repeats it. */
const PASSING: readonly string[] = ["too_many_open", "queue_full"];

export function blockRead(state: UploaderState, asked: BlockAsked, result: DiskResult, out: Effect[]): void {
  const { conn, request, tried } = asked;
  if (result.ok) {
    assert(result.value.kind === "bytes", "of a source bytes are read");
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

/** No source has the block any more: what needs it, and is not whole on any server, has failed. */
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
  for (const transfer of failed) transfer.lacksBlock = true;
  const source = tried.at(-1)?.root ?? "";
  if (code !== "source_changed") return report(out, { type: "error", code, detail, source });
  const file = textOfByteString(detail as ByteString) ?? detail;
  report(out, { type: "error", code: "changed_while_uploaded", detail: file, source });
}

function reply(state: UploaderState, conn: ConnId, id: number, response_: Response, out: Effect[]): void {
  send(state.links, conn, { kind: "response", id, response: response_ }, out);
}
