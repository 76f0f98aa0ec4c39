/**
 * Requests, verifies and stores the blocks that a reader needs.
 *
 * A file or tree is fetched from the current server, one window of requests at a time. A long-lived reader, which backs
 * a mount, fetches the blocks that its driver requests, and may use any server.
 */
import { assert } from "../../assert.ts";
import type { Effect } from "../../effect.ts";
import type { Event } from "../../event.ts";
import type { ConnId, Digest, MonoMs, Now, OpId } from "../../ids.ts";
import { escapeBytes } from "../../index/escape.ts";
import { obstacleAt } from "../../index/overlay.ts";
import { KIND_EXECUTABLE, type PackedIndex } from "../../index/packed.ts";
import {
  findFile,
  firstBlockOf,
  hashOfBlock,
  kindOf,
  pathOf,
  placeOfBlock,
  sizeOf,
} from "../../index/view.ts";
import { answerBytesMax, ask, hasCalls, isFull, speaks } from "../../rpc/links.ts";
import { MAY_NOT_READ } from "../../security.ts";
import { accepted } from "../../result.ts";
import type { DiskResult } from "../../storage/request.ts";
import { ownBytes, textOfByteString } from "../../text.ts";
import { CREDIT_UNIT_BYTES } from "../../wire/limits.ts";
import { isPassing, NO_SUCH_BLOCK, type Request, type Response } from "../../wire/message.ts";
import {
  answerWanted,
  endGone,
  giverOf,
  type Giving,
  openGivers,
  partFor,
  refusedBy,
  wakeGivers,
  wayTo,
} from "./givers.ts";
import { fillParts, nextPart, partCame, WINDOW } from "./parts.ts";
import {
  askAgain,
  createFetching,
  type Fetching,
  fill,
  nextToAsk,
  notGiven,
  putOff,
  rest,
  type Slot,
  want,
} from "./slots.ts";
import {
  beginAnew,
  end,
  type Found,
  type Givers,
  giveUp,
  type ReaderState,
  type Tag,
  type Waiting,
} from "./state.ts";
import { areWanted, beginTimes, forgetTimes } from "./times.ts";
import { operation } from "../../operations.ts";

export const TICK_MS = 250;
const KEPT_PARTS = 5; // a response holds four full blocks plus a header
const IDLE_MS = 60_000;

/** Acts on a verified index: finishes if the index is all we need, and otherwise determines which blocks to fetch. */
export function begin(state: ReaderState, found: Found, now: Now, out: Effect[]): void {
  const { wanted } = state.config;
  const { index } = found;
  const same = state.found?.index.image === index.image;
  if (state.fetching !== null && !same && wanted.kind === "tree") {
    // Keep the partly downloaded tree while an untried server may still have the rest of that version.
    if (state.untried.length > 0) return giveUp(state, "gone", "the server now has a different version", out);
    state.current = true;
    return beginAnew(state, found, out);
  }
  state.found = found;
  state.current = true;
  if (state.isRestarting) return;
  if (state.fetching !== null && same) return;
  if (wanted.kind === "index") return succeed(state, found, null, out);
  if (wanted.kind === "tree") {
    state.fetching = createFetching(0, index.blockCount);
    return;
  }
  if (wanted.kind === "blocks") {
    if (index.hashName !== "blake2b/256")
      return end(state, { ok: false, code: "unsupported", detail: index.hashName }, out);
    state.mtimeFetch = areWanted(wanted.times, found) ? beginTimes(state, index, now, out) : null;
    return state.mtimeFetch === null ? openForBlocks(state, now, out) : undefined;
  }
  const name = textOfByteString(wanted.file) ?? wanted.file;
  if (index.hashName !== "blake2b/256")
    return end(state, { ok: false, code: "unsupported", detail: index.hashName }, out);
  const obstacle = obstacleAt(index, wanted.file);
  if (obstacle !== null) return end(state, { ok: false, code: obstacle, detail: name }, out);
  const entry = findFile(index, wanted.file);
  if (entry < 0 && wanted.mustExist)
    return end(state, { ok: false, code: "no_such_file", detail: name }, out);
  if (entry < 0) return succeed(state, found, null, out);
  const first = firstBlockOf(index, entry);
  state.fetching = createFetching(first, wanted.mustExist ? firstBlockOf(index, entry + 1) - first : 0);
}

/**
 * Signals that a long-lived reader is ready for block requests, once the modification times have arrived or been given
 * up.
 */
export function openForBlocks(state: ReaderState, now: Now, out: Effect[]): void {
  const { mtimeFetch: timing } = state;
  if (timing !== null) {
    if (timing.from === timing.times.length) state.times = timing.times;
    forgetTimes(state, timing.conn);
    state.mtimeFetch = null;
  }
  state.fetching = createFetching(0, 0);
  openGivers(state, now);
  out.push({ kind: "ready" });
}

/** Restarts the download after the partial copy of the previous version has been deleted. */
export function renewed(state: ReaderState): void {
  state.isRestarting = false;
  if (state.found !== null) state.fetching = createFetching(0, state.found.index.blockCount);
}

/** Reports the progress of a tree download if it has changed since the last report. */
export function tellProgress({ config, found, fetching, pendingResult: ending }: ReaderState, out: Effect[]): void {
  if (found === null || fetching === null || ending !== null || config.wanted.kind !== "tree") return;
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
export function planBlocks(state: ReaderState, now: Now, out: Effect[]): void {
  const { found, fetching } = state;
  if (found === null || fetching === null || state.pendingResult !== null) return;
  if (speaksNumbers(state, fetching)) fillParts(fetching, found.index);
  else fill(fetching, WINDOW);
  if (fetching.slots.size === 0 && state.blockSources === null) return finish(state, found, out);
  for (let slot = nextToAsk(fetching); slot !== null; slot = nextToAsk(fetching)) {
    const giver = giverFor(state, slot, now, out);
    if (giver === "busy") return;
    if (giver !== "none") {
      if (!askFor(state, giver, found, slot, now, out)) return;
    } else if (!endGone(fetching, slot, now, out)) rest(fetching, slot);
  }
}

/**
 * Chooses the connection for a block request. A file or tree uses only the current server, if it has the right version.
 */
function giverFor(state: ReaderState, slot: Slot, now: Now, out: Effect[]): Giving {
  if (state.blockSources !== null) return giverOf(state, state.blockSources, slot, now, out);
  const { current, conn, links } = state;
  return current && conn !== null && (links.conns.get(conn)?.calls.size ?? 0) < WINDOW ? conn : "busy";
}

/** Returns true if the current server can be sent batched requests by block number. */
function speaksNumbers({ conn, links }: ReaderState, { byHash: refusing }: Fetching): boolean {
  return conn !== null && conn !== refusing && speaks(links, conn, "many-blocks");
}

/**
 * Requests a block, batched with the next queued blocks if the server supports that. Returns false if nothing was sent.
 */
function askFor(
  state: ReaderState,
  conn: ConnId,
  { index }: Found,
  slot: Slot,
  now: Now,
  out: Effect[],
): boolean {
  const { links, limits, blockSources: givers, fetching } = state;
  if (fetching === null || isFull(links, conn)) return false;
  const until = (now.mono + limits.requestMs) as MonoMs;
  const way =
    givers !== null ? wayTo(state, givers, slot, conn) : speaksNumbers(state, fetching) ? "number" : "hash";
  if (way === "hash") {
    slot.requestedOn = [...slot.requestedOn, conn];
    const tag = { conn, what: slot.block, way } as const;
    return ask(links, conn, byHash(state, index, slot.block), until, tag, out);
  }
  const part =
    givers === null
      ? nextPart(fetching, index, slot, conn, answerBytesMax(links, conn))
      : partFor(state, givers, fetching, index, slot, conn);
  const blocks = part.map(({ block }) => block);
  const question = { type: "GetBlocks", image: index.image, path: state.config.path, blocks } as const;
  return ask(links, conn, question, until, { conn, what: slot.block, way, blocks }, out);
}

function byHash({ config }: ReaderState, index: PackedIndex, block: number): Request {
  const { entry, offset } = placeOfBlock(index, block);
  const file = pathOf(index, entry);
  // A file name that is not UTF-8 is sent escaped, as in the index. Servers newer than 0.6.12 understand that form.
  const hint = { path: config.path, file: textOfByteString(file) ?? escapeBytes(file), offset };
  return { type: "GetBlock", hash: hashOfBlock(index, block), hint };
}

/** Queues the blocks that the driver of a long-lived reader has requested. */
export function wantBlocks(
  state: ReaderState,
  { first, count, isAhead }: Extract<Event, { kind: "want_blocks" }>,
  { mono }: Now,
): void {
  const { found, fetching, config } = state;
  assert(found !== null && fetching !== null, "blocks are requested only after the index is known");
  assert(config.wanted.kind === "blocks", "only a long-lived reader accepts block requests from its driver");
  assert(first + count <= found.index.blockCount, "the requested blocks are within the index");
  const until = (mono + config.wanted.blockMs) as MonoMs;
  for (let block = first; block < first + count; block++) want(fetching, block, until, isAhead);
  state.tickAt = Math.min(state.tickAt, mono + TICK_MS) as MonoMs;
}

/** Repeats stalled block requests at other servers. Sleeps for longer when no block is outstanding. */
export function wakeBlocks(state: ReaderState, givers: Givers, now: Now, out: Effect[]): void {
  const { found, fetching } = state;
  if (found === null || fetching === null) return;
  for (const slot of wakeGivers(state, givers, fetching, now, out)) {
    const giver = giverOf(state, givers, slot, now, out);
    if (typeof giver !== "string") askFor(state, giver, found, slot, now, out);
  }
  if (fetching.slots.size === 0 && !hasCalls(state.links)) state.tickAt = (now.mono + IDLE_MS) as MonoMs;
}

/** Handles the response to a block request of a long-lived reader. */
export function answerOf(
  state: ReaderState,
  givers: Givers,
  { conn, what, way = "hash", blocks }: Tag,
  response: Response,
  now: Now,
  out: Effect[],
): void {
  const { fetching } = state;
  if (typeof what !== "number" || fetching === null) return;
  const asked = blocks ?? [what];
  const line = givers.connections.get(conn);
  if (takeGiven(state, conn, asked, response, now, out)) {
    if (line !== undefined) line.method = way;
    return;
  }
  if (response.type === "Error" && isPassing(response.text)) return askLater(state, conn, asked, now);
  const isRefusal = response.type === "Error" || response.type === "GetBlocks";
  const isFinal = response.type === "Error" && response.text === NO_SUCH_BLOCK;
  const isForbidden = response.type === "Error" && response.text === MAY_NOT_READ;
  for (const block of asked) {
    const slot = fetching.slots.get(block);
    if (slot !== undefined)
      refusedBy(
        state,
        givers,
        conn,
        slot,
        { of: isRefusal ? way : "forged", isFinal, isForbidden },
        now,
        out,
      );
  }
}

/** Handles the response to a batched block request for a file or tree. */
export function partAnswered(
  state: ReaderState,
  conn: ConnId,
  blocks: readonly number[],
  response: Response,
  now: Now,
  out: Effect[],
): void {
  const { fetching } = state;
  if (fetching === null) return;
  if (takeGiven(state, conn, blocks, response, now, out))
    return partCame(fetching, answerBytesMax(state.links, conn), now.mono);
  if (response.type === "Error" && isPassing(response.text)) return askLater(state, conn, blocks, now);
  // The server may have switched versions. It can still find the blocks of unchanged files by hash, so fall back on
  // that.
  fetching.byHash = conn;
  fetching.batchBytes = CREDIT_UNIT_BYTES;
  askAnew(fetching, conn, blocks);
}

/**
 * Accepts the blocks in a response and requeues the omitted ones. Returns false if it has none of the requested blocks.
 */
function takeGiven(
  state: ReaderState,
  conn: ConnId,
  asked: readonly number[],
  response: Response,
  now: Now,
  out: Effect[],
): boolean {
  const { found, fetching } = state;
  const given = response.type === "GetBlock" ? ONE : response.type === "GetBlocks" ? response.given : NONE;
  const isGiven = (at: number): boolean => ((given[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  const data = "data" in response ? response.data : null;
  if (found === null || fetching === null || data === null || !asked.some((_, at) => isGiven(at)))
    return false;
  let from = 0;
  for (const block of asked.filter((_, at) => isGiven(at))) {
    const { length } = placeOfBlock(found.index, block);
    received(state, conn, block, data.subarray(from, from + length), now, out);
    from += length;
  }
  askAnew(
    fetching,
    conn,
    asked.filter((_, at) => !isGiven(at)),
  );
  return true;
}

function askAnew(fetching: Fetching, conn: ConnId, blocks: readonly number[]): void {
  for (const block of blocks.toReversed()) {
    const slot = fetching.slots.get(block);
    if (slot !== undefined) notGiven(fetching, slot, conn); // moves it to the front of the queue
  }
}

const ONE = Uint8Array.of(1);
const NONE = new Uint8Array();

/** Delays the next request for these blocks, because the server is temporarily too busy to send them. */
export function askLater(
  { fetching }: ReaderState,
  conn: ConnId,
  blocks: readonly number[],
  { mono }: Now,
): void {
  for (const block of blocks) {
    const slot = fetching?.slots.get(block);
    if (fetching !== null && slot !== undefined) putOff(fetching, slot, conn, (mono + LATER_MS) as MonoMs);
  }
}
const LATER_MS = 500;

/** Starts verifying a received block. For a tree the disk write checks the hash; otherwise we request a digest. */
export function received(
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
  const { entry, offset, length } = placeOfBlock(index, block);
  if (data.length !== length) return forged(state, slot, conn, now, out);
  const bytes = config.wanted.kind === "blocks" && isMost(data) ? data : ownBytes(data);
  const op = operation(state, { kind: "block", conn, block, bytes });
  if (config.wanted.kind !== "tree") return void out.push({ kind: "digest", op, bytes });
  const { root, name, stage } = config.wanted;
  const place = { root, name, stage, file: pathOf(index, entry), offset };
  const request = { kind: "copy_block", ...place, hash: hashOfBlock(index, block), bytes } as const;
  out.push({ kind: "disk", op, request });
}

/**
 * Returns true if a block is a large enough part of its message to keep the whole buffer alive instead of being copied.
 * The other blocks of the message stay in use for about as long.
 */
function isMost({ length, buffer }: Uint8Array): boolean {
  return length * KEPT_PARTS >= buffer.byteLength;
}

/** Requeues a block that does not match the index, and stops using the server that sent it. */
function forged(state: ReaderState, slot: Slot, conn: ConnId, now: Now, out: Effect[]): void {
  if (state.fetching !== null) askAgain(state.fetching, slot);
  if (state.blockSources !== null)
    refusedBy(state, state.blockSources, conn, slot, { of: "forged", isFinal: false }, now, out);
  else if (conn === state.conn) giveUp(state, "index_invalid", "the server sent a corrupt block", out);
}

/**
 * Completes the verification of a block.
 *
 * @param wrong the failure, or null if the block matches the index and, for a tree, has been written
 */
function blockDone(
  state: ReaderState,
  { conn, block, bytes }: Extract<Waiting, { kind: "block" }>,
  wrong: { readonly code: "forged" | "disk"; readonly detail: string } | null,
  now: Now,
  out: Effect[],
): void {
  const { fetching, config } = state;
  if (fetching === null) return;
  if (wrong?.code === "disk") return end(state, { ok: false, code: "local_disk", detail: wrong.detail }, out);
  const slot = fetching.slots.get(block);
  if (slot?.receivedOn !== conn) return;
  if (wrong !== null) return forged(state, slot, conn, now, out);
  fetching.bytes += bytes.length;
  if (config.wanted.kind === "blocks") return answerWanted(fetching, slot, accepted(bytes), out);
  fetching.slots.delete(block);
  if (config.wanted.kind === "file") fetching.blocks.set(block - fetching.first, bytes);
}

export function digestedBlock(
  state: ReaderState,
  waiting: Extract<Waiting, { kind: "block" }>,
  digest: Digest,
  now: Now,
  out: Effect[],
): void {
  const wanted = state.found === null ? "" : hashOfBlock(state.found.index, waiting.block);
  const other = { code: "forged", detail: "" } as const;
  blockDone(state, waiting, String(digest) === String(wanted) ? null : other, now, out);
}

export function writtenBlock(
  state: ReaderState,
  waiting: Extract<Waiting, { kind: "block" }>,
  result: DiskResult,
  now: Now,
  out: Effect[],
): void {
  const code = !result.ok && result.code === "block_hash_mismatch" ? "forged" : "disk";
  blockDone(state, waiting, result.ok ? null : { code, detail: result.detail }, now, out);
}

/** Assembles the file, or finalises the tree on disk, once every block has arrived. */
function finish(state: ReaderState, found: Found, out: Effect[]): void {
  const { wanted } = state.config;
  const { index } = found;
  if (wanted.kind === "tree") {
    if (state.finishing) return;
    state.finishing = true;
    tellProgress(state, out);
    const { root, name, stage } = wanted;
    const op: OpId = operation(state, { kind: "finish" });
    return void out.push({ kind: "disk", op, request: { kind: "finish_copy", root, name, stage, index } });
  }
  if (wanted.kind !== "file") return;
  const entry = findFile(index, wanted.file);
  const bytes = new Uint8Array(wanted.mustExist ? sizeOf(index, entry) : 0);
  for (const [at, block] of state.fetching?.blocks ?? []) bytes.set(block, at * index.blockBytes);
  succeed(state, found, { bytes, executable: kindOf(index, entry) === KIND_EXECUTABLE }, out);
}

export function succeed(
  state: ReaderState,
  { index, text, origin }: Found,
  file: { readonly bytes: Uint8Array; readonly executable: boolean } | null,
  out: Effect[],
): void {
  const { address } = origin;
  assert(address !== null, "a completed read has the address of the server that sent its index");
  end(state, { ok: true, index, text, file, origin: { ...origin, address } }, out);
}
