/**
 * Provides the blocks of one version from memory, the disk cache or a server, in that order. Concurrent reads of the
 * same block share one request.
 */
import type { BlockCode } from "../../kernel/effect.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { type Result, accepted } from "../../kernel/result.ts";
import { ErrnoError } from "../disk/libc.ts";
import type { BlockCache } from "./block-cache.ts";
import { HASH_BYTES } from "./cache/table.ts";
import type { Answer } from "./file-system.ts";
import { createReadAhead } from "./read-ahead.ts";

export type BlockStore = {
  /** Reads a range of blocks, with the same contract as `Version.read`. */
  read(first: number, count: number, end: number): Answer<readonly Uint8Array[]>;
  /** Delivers the result of a request to the servers: the block, or the reason why none could supply it. */
  deliver(block: number, given: Result<Uint8Array, BlockCode>): void;
  /** Fails all pending and future reads. */
  close(): void;
};

/**
 * Requests a range of blocks from the servers. `isAhead` marks read-ahead, which has lower priority than blocks that a
 * reader is waiting for.
 */
export type Ask = (first: number, count: number, isAhead: boolean) => void;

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
const LOST_MS = 2_000;
const MEMORY_BYTES = 32 * 1024 * 1024;
const ERRNO: Readonly<Record<BlockCode, string>> = {
  gone: "ESTALE",
  may_not_read: "EACCES",
  forged: "EIO",
  deadline: "ETIMEDOUT",
  stopped: "EIO",
};

/** Returns how many of the servers that had the version now reject all of the user's keys. */
export type Refusing = () => "none" | "some" | "all";

export function createBlockStore(
  index: PackedIndex,
  cache: BlockCache | null,
  ask: Ask,
  refusing: Refusing = () => "none",
): BlockStore {
  /** In-memory LRU cache, with the most recently read block last. */
  const memory = new Map<number, Uint8Array>();
  let memoryBytes = 0;
  const coming = new Map<number, Waiter[]>();
  /** Pending blocks that are being read from the disk cache. */
  const onDisk = new Set<number>();
  const ahead = createReadAhead(index.blockCount);
  let isClosed = false;
  let isLost = false;
  let looking: NodeJS.Timeout | undefined;

  function errorOf(code: BlockCode): ErrnoError {
    return new ErrnoError(ERRNO[code === "deadline" && refusing() !== "none" ? "may_not_read" : code]);
  }

  /**
   * Schedules a check that fails waiting reads early if all servers reject the user's keys. The requests stay pending,
   * because the key may be authorised again.
   */
  function lookLater(): void {
    looking ??= setTimeout(() => {
      looking = undefined;
      if (refusing() === "all")
        for (const [block, waiters] of coming)
          if (!onDisk.has(block)) for (const { failed } of waiters.splice(0)) failed(errorOf("may_not_read"));
      if (coming.size > 0) lookLater();
    }, LOST_MS).unref();
  }

  function remember(block: number, bytes: Uint8Array): void {
    if (memory.has(block)) return;
    memory.set(block, bytes);
    memoryBytes += bytes.length;
    for (const [oldest, { length }] of memory) {
      if (memoryBytes <= MEMORY_BYTES) return;
      memory.delete(oldest);
      memoryBytes -= length;
    }
  }

  function readFromDisk(block: number, isAhead: boolean): boolean {
    const isThere = cache?.read(index.hashes, block * HASH_BYTES, (bytes) => {
      onDisk.delete(block);
      if (isClosed) return;
      if (bytes === null) ask(block, 1, isAhead);
      else give(block, accepted(bytes));
    });
    if (isThere === true) onDisk.add(block);
    return isThere === true;
  }

  function give(block: number, given: Result<Uint8Array, BlockCode>): void {
    const waiters = coming.get(block) ?? [];
    coming.delete(block);
    if (given.ok) remember(block, given.value);
    for (const waiter of waiters) {
      if (!given.ok) {
        waiter.failed(errorOf(given.code));
        continue;
      }
      waiter.pieces[block - waiter.first] = given.value;
      waiter.remaining -= 1;
      if (waiter.remaining === 0) waiter.done(waiter.pieces);
    }
  }

  /** Fetches the blocks that are not in memory, merging consecutive blocks into one request to the servers. */
  function fetch(first: number, count: number, waiter: Waiter | null): void {
    let begun = first;
    const askUpTo = (end: number): void => {
      if (end > begun) ask(begun, end - begun, waiter === null);
      begun = end + 1;
    };
    for (let block = first; block < first + count; block++) {
      const waiters = coming.get(block);
      const isWanted =
        !memory.has(block) && (waiters === undefined || (waiter !== null && waiters.length === 0));
      if (waiter !== null && !memory.has(block)) {
        if (waiters === undefined) coming.set(block, [waiter]);
        else waiters.push(waiter);
      } else if (isWanted) coming.set(block, []);
      if (!isWanted || onDisk.has(block) || readFromDisk(block, waiter === null)) askUpTo(block);
    }
    askUpTo(first + count);
  }

  return {
    read(first, count, end) {
      if (isClosed) throw new ErrnoError("EIO");
      const pieces: Uint8Array[] = [];
      let left = 0;
      for (let at = 0; at < count; at++) {
        const piece = memory.get(first + at);
        if (piece === undefined) {
          left += 1;
          continue;
        }
        pieces[at] = piece;
        memory.delete(first + at);
        memory.set(first + at, piece);
      }
      const answer =
        left === 0
          ? pieces
          : new Promise<readonly Uint8Array[]>((done, failed) => {
              fetch(first, count, { first, pieces, remaining: left, done, failed });
              if (isLost) setTimeout(() => failed(errorOf("deadline")), LOST_MS).unref();
              lookLater();
            });
      const next = ahead.next(first, count, end);
      if (next !== null) fetch(next.first, next.count, null);
      return answer;
    },
    deliver(block, given) {
      if (given.ok || given.code === "deadline") isLost = !given.ok;
      if (given.ok) cache?.put(index.hashes, block * HASH_BYTES, given.value);
      give(block, given);
    },
    close() {
      isClosed = true;
      for (const waiters of coming.values()) for (const { failed } of waiters) failed(new ErrnoError("EIO"));
      coming.clear();
      memory.clear();
    },
  };
}
