/**
 * On-disk block cache, shared by all current and future mounts of one user.
 *
 * Each process appends to its own segment and reads from all segments. The cache is best effort: if the disk is full or
 * fails, the mount continues without the affected blocks.
 */
import { existsSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { createBlake2b } from "../../../crypto/primitives/blake2b.ts";
import { clientCacheDirectory } from "../../local/scan-cache.ts";
import { createCacheSegments, type CachedBlockCallback } from "./segments.ts";
import { HASH_BYTES } from "./block-location-table.ts";
import { createCacheWriter } from "./segment-writer.ts";
import { tryOr } from "../../../process/io/os-error.ts";

export type BlockCache = {
  /**
   * Starts reading a block and returns true, or returns false if it is not cached. The callback receives the verified
   * bytes, or null if they are missing or corrupted.
   * @param at  offset of the block's hash in `hashes`, which the caller must not modify
   */
  read(hashes: Uint8Array, at: number, callback: CachedBlockCallback): boolean;
  put(hashes: Uint8Array, at: number, bytes: Uint8Array): void;
  /** Resolves once all blocks added so far are on disk, where later reads can find them. */
  flush(): Promise<void>;
  /** Scans the cache directory for blocks that other processes have written. */
  rescan(): void;
  /** Closes the cache, and resolves once all pending blocks are written. */
  close(): Promise<void>;
};

const SEGMENT_BYTES = 64 * 1024 * 1024;
const RESCAN_INTERVAL_MS = 2_000; // Minimum interval between scans for blocks that other mounts have written.

/**
 * Returns a reference-counted handle to this process's block cache. Each version that uses the cache must close its
 * handle.
 */
export async function acquireBlockCache(bytesMax: number): Promise<BlockCache | null> {
  if (bytesMax <= 0) return null;
  refCount += 1;
  const isNew = shared === null;
  shared ??= openBlockCache(bytesMax);
  const cache = await shared;
  if (!isNew) cache?.rescan();
  let isClosed = false;
  const close = async (): Promise<void> => {
    if (isClosed) return;
    isClosed = true;
    refCount -= 1;
    if (refCount > 0) return;
    shared = null;
    await cache?.close();
  };
  if (cache === null) await close();
  return cache === null ? null : { ...cache, close };
}
let shared: Promise<BlockCache | null> | null = null;
let refCount = 0;

/** Opens the block cache. Returns null if there is no usable cache directory. */
export async function openBlockCache(
  bytesMax: number,
  parent = clientCacheDirectory(),
): Promise<BlockCache | null> {
  if (parent === null) return null;
  const directory = join(parent, "blocks");
  // Not recursive, so that a missing home directory is not created. The check below detects a failure.
  for (const each of [dirname(parent), parent, directory])
    tryOr(null, () => mkdirSync(each, { mode: 0o700 }));
  if (!existsSync(directory)) return null;
  const segments = createCacheSegments(directory, await createBlake2b());
  const segmentBytes = Math.min(SEGMENT_BYTES, Math.ceil(bytesMax / 8));
  let scannedAt = 0;
  const rescan = (): void => {
    segments.rescan();
    scannedAt = performance.now();
  };
  rescan();
  const writer = createCacheWriter({
    directory,
    segmentBytes,
    evict: () => segments.evict(segmentBytes, bytesMax),
  });
  return {
    read(hashes, at, callback) {
      if (!segments.has(hashes, at)) {
        if (performance.now() - scannedAt < RESCAN_INTERVAL_MS) return false;
        rescan();
        if (!segments.has(hashes, at)) return false;
      }
      segments.read(hashes, at, callback);
      return true;
    },
    put(hashes, at, bytes) {
      writer.put(hashes.subarray(at, at + HASH_BYTES), bytes);
    },
    flush: () => writer.flush(),
    rescan,
    close() {
      segments.close();
      return writer.close();
    },
  };
}
