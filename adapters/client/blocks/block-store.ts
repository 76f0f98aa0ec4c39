/**
 * Provides the blocks of one version from memory, the disk cache or a server, in that order. Concurrent reads of the
 * same block share one request.
 */
import type { BlockErrorCode } from "../../../kernel/boundary/effect.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import type { BlockCache } from "./cache/block-cache.ts";
import { HASH_BYTES } from "./cache/block-location-table.ts";
import { createReadAhead } from "./read-ahead.ts";
import type { MaybePromise } from "./version-reader.ts";

export type BlockStore = {
  /** Reads a range of blocks, with the same contract as `VersionReader.read`. */
  read(first: number, count: number, end: number): MaybePromise<readonly Uint8Array[]>;
  /** Delivers the result of a request to the servers: the block, or the reason why none could supply it. */
  deliver(block: number, result: Result<Uint8Array, BlockErrorCode>): void;
  /** Fails all pending and future reads. */
  close(): void;
};

/**
 * Requests a range of blocks from the servers. `isAhead` marks read-ahead, which has lower priority than blocks that a
 * reader is waiting for.
 */
export type RequestBlocks = (first: number, count: number, isAhead: boolean) => void;

type Waiter = {
  readonly first: number;
  readonly pieces: Uint8Array[];
  remaining: number;
  readonly done: (pieces: readonly Uint8Array[]) => void;
  readonly failed: (error: ErrnoError) => void;
};

/**
 * Shortened read timeout that applies after a request has timed out, until a server responds again. Otherwise an
 * application that reads many files would wait for the full timeout on each one.
 */
const OFFLINE_TIMEOUT_MS = 2_000;
const MEMORY_CACHE_BYTES = 32 * 1024 * 1024;
const ERRNO: Readonly<Record<BlockErrorCode, string>> = {
  gone: "ESTALE",
  may_not_read: "EACCES",
  forged: "EIO",
  deadline: "ETIMEDOUT",
  stopped: "EIO",
};

/** Reports whether none, some or all of the servers that had this version now reject the user's keys. */
export type KeyRejectionQuery = () => "none" | "some" | "all";

export function createBlockStore(
  index: PackedIndex,
  cache: BlockCache | null,
  requestBlocks: RequestBlocks,
  keyRejections: KeyRejectionQuery = () => "none",
): BlockStore {
  /** In-memory LRU cache, with the most recently read block last. */
  const memory = new Map<number, Uint8Array>();
  let memoryBytes = 0;
  const pending = new Map<number, Waiter[]>();
  /** Pending blocks that are being read from the disk cache. */
  const readingFromDisk = new Set<number>();
  const readAhead = createReadAhead(index.blockCount, index.blockBytes);
  let isClosed = false;
  let isOffline = false;
  let accessCheckTimer: NodeJS.Timeout | undefined;

  function errorOf(code: BlockErrorCode): ErrnoError {
    return new ErrnoError(ERRNO[code === "deadline" && keyRejections() !== "none" ? "may_not_read" : code]);
  }

  /**
   * Schedules a check that fails waiting reads early if all servers reject the user's keys. The requests stay pending,
   * because the key may be authorised again.
   */
  function scheduleAccessCheck(): void {
    accessCheckTimer ??= setTimeout(() => {
      accessCheckTimer = undefined;
      if (keyRejections() === "all")
        for (const [block, waiters] of pending)
          if (!readingFromDisk.has(block))
            for (const { failed } of waiters.splice(0)) failed(errorOf("may_not_read"));
      if (pending.size > 0) scheduleAccessCheck();
    }, OFFLINE_TIMEOUT_MS).unref();
  }

  function cacheInMemory(block: number, bytes: Uint8Array): void {
    if (memory.has(block)) return;
    memory.set(block, bytes);
    memoryBytes += bytes.length;
    for (const [oldest, { length }] of memory) {
      if (memoryBytes <= MEMORY_CACHE_BYTES) return;
      memory.delete(oldest);
      memoryBytes -= length;
    }
  }

  function readFromDisk(block: number, isAhead: boolean): boolean {
    const isCached = cache?.read(index.hashes, block * HASH_BYTES, (bytes) => {
      readingFromDisk.delete(block);
      if (isClosed) return;
      if (bytes === null) requestBlocks(block, 1, isAhead);
      else completeBlock(block, okResult(bytes));
    });
    if (isCached === true) readingFromDisk.add(block);
    return isCached === true;
  }

  function completeBlock(block: number, result: Result<Uint8Array, BlockErrorCode>): void {
    const waiters = pending.get(block) ?? [];
    pending.delete(block);
    if (result.ok) cacheInMemory(block, result.value);
    for (const waiter of waiters) {
      if (!result.ok) {
        waiter.failed(errorOf(result.code));
        continue;
      }
      waiter.pieces[block - waiter.first] = result.value;
      waiter.remaining -= 1;
      if (waiter.remaining === 0) waiter.done(waiter.pieces);
    }
  }

  /** Fetches the blocks that are not in memory, merging consecutive blocks into one request to the servers. */
  function fetch(first: number, count: number, waiter: Waiter | null): void {
    let rangeStart = first;
    const requestUpTo = (end: number): void => {
      if (end > rangeStart) requestBlocks(rangeStart, end - rangeStart, waiter === null);
      rangeStart = end + 1;
    };
    for (let block = first; block < first + count; block++) {
      const waiters = pending.get(block);
      const isWanted =
        !memory.has(block) && (waiters === undefined || (waiter !== null && waiters.length === 0));
      if (waiter !== null && !memory.has(block)) {
        if (waiters === undefined) pending.set(block, [waiter]);
        else waiters.push(waiter);
      } else if (isWanted) pending.set(block, []);
      if (!isWanted || readingFromDisk.has(block) || readFromDisk(block, waiter === null)) requestUpTo(block);
    }
    requestUpTo(first + count);
  }

  return {
    read(first, count, end) {
      if (isClosed) throw new ErrnoError("EIO");
      const pieces: Uint8Array[] = [];
      let remaining = 0;
      for (let at = 0; at < count; at++) {
        const piece = memory.get(first + at);
        if (piece === undefined) {
          remaining += 1;
          continue;
        }
        pieces[at] = piece;
        memory.delete(first + at);
        memory.set(first + at, piece);
      }
      const result =
        remaining === 0
          ? pieces
          : new Promise<readonly Uint8Array[]>((done, failed) => {
              fetch(first, count, { first, pieces, remaining, done, failed });
              if (isOffline) setTimeout(() => failed(errorOf("deadline")), OFFLINE_TIMEOUT_MS).unref();
              scheduleAccessCheck();
            });
      const next = readAhead.next(first, count, end);
      if (next !== null) fetch(next.first, next.count, null);
      return result;
    },
    deliver(block, result) {
      if (result.ok || result.code === "deadline") isOffline = !result.ok;
      if (result.ok) cache?.put(index.hashes, block * HASH_BYTES, result.value);
      completeBlock(block, result);
    },
    close() {
      isClosed = true;
      for (const waiters of pending.values()) for (const { failed } of waiters) failed(new ErrnoError("EIO"));
      pending.clear();
      memory.clear();
    },
  };
}
