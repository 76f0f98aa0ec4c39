/**
 * Blocks on the disk of this machine, for all mounts of a user that run now or later. Each process appends to a segment of its own, and
 * reads those of all. With a disk that is full or refuses, a mount goes on without a part of the cache.
 */
import { existsSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { createBlake2b } from "../blake2b.ts";
import { cacheFolder } from "../cli/steps/shelves.ts";
import { createSegments, type Given } from "./cache/segments.ts";
import { HASH_BYTES } from "./cache/table.ts";
import { createCacheWriter } from "./cache/writer.ts";

export type BlockCache = {
  /**
   * Reads a block, and gives its verified bytes, or null when the disk has lost it. False: it is not there.
   * @param at  where its hash begins in `hashes`, which does not change
   */
  take(hashes: Uint8Array, at: number, given: Given): boolean;
  put(hashes: Uint8Array, at: number, bytes: Uint8Array): void;
  /** Resolves when a later read finds what was put. */
  written(): Promise<void>;
  /** Learns what other processes have written. */
  look(): void;
  /** Resolves when all is written that was put. */
  close(): Promise<void>;
};

const SEGMENT_BYTES = 64 * 1024 * 1024;
const LOOK_MS = 2_000; // for blocks that other mounts have written

/** The cache of this process; each version that uses it closes it. */
export async function shareBlockCache(bytesMax: number): Promise<BlockCache | null> {
  if (bytesMax <= 0) return null;
  users += 1;
  const isNew = shared === null;
  shared ??= openBlockCache(bytesMax);
  const cache = await shared;
  if (!isNew) cache?.look();
  let isClosed = false;
  const close = async (): Promise<void> => {
    if (isClosed) return;
    isClosed = true;
    users -= 1;
    if (users > 0) return;
    shared = null;
    await cache?.close();
  };
  if (cache === null) await close();
  return cache === null ? null : { ...cache, close };
}
let shared: Promise<BlockCache | null> | null = null;
let users = 0;

/** Null: nothing is kept. */
export async function openBlockCache(bytesMax: number, parent = cacheFolder()): Promise<BlockCache | null> {
  if (parent === null) return null;
  const folder = join(parent, "blocks");
  for (const each of [dirname(parent), parent, folder]) {
    try {
      mkdirSync(each, { mode: 0o700 }); // no home where there is none
    } catch {
      // It is there, or nothing is kept.
    }
  }
  if (!existsSync(folder)) return null;
  const segments = createSegments(folder, await createBlake2b());
  const segmentBytes = Math.min(SEGMENT_BYTES, Math.ceil(bytesMax / 8));
  let lookedAt = 0;
  const look = (): void => {
    segments.look();
    lookedAt = performance.now();
  };
  look();
  const writer = createCacheWriter({
    folder,
    segmentBytes,
    makeRoom: () => segments.makeRoom(segmentBytes, bytesMax),
  });
  return {
    take(hashes, at, given) {
      if (!segments.has(hashes, at)) {
        if (performance.now() - lookedAt < LOOK_MS) return false;
        look();
        if (!segments.has(hashes, at)) return false;
      }
      segments.read(hashes, at, given);
      return true;
    },
    put(hashes, at, bytes) {
      writer.put(hashes.subarray(at, at + HASH_BYTES), bytes);
    },
    written: () => writer.written(),
    look,
    close() {
      segments.close();
      return writer.close();
    },
  };
}
