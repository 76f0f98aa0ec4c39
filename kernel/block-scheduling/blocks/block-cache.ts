/**
 * In-memory cache of the last blocks of a download.
 *
 * Other servers are most likely to be missing these blocks, and the upcoming commit briefly blocks reads from the
 * image. Earlier blocks are not cached, because most of them would be evicted before a peer requests them.
 */
import { setNewest } from "../../core/base/bounded-map.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { hashOfBlock } from "../../core/index/accessors.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import { toHex, concatChunks } from "../../core/base/text.ts";
import { CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";
import { estimateMissingBytes } from "../download-priority.ts";
import type { Download } from "../download-state.ts";

/**
 * Block contents by hash, oldest first. An entry may be served only after storage has verified the block against its
 * hash.
 */
export type RecentBlockCache = Map<string, Uint8Array>;

/** Size limit of the block cache, shared by all downloads. */
const CACHE_BYTES_MAX = 8 * 1024 * 1024;
const CACHE_ENTRIES_MAX = CACHE_BYTES_MAX / CREDIT_UNIT_BYTES;

const HASH_BYTES = 32;

/**
 * Caches the blocks of a write request. They are copied, because the request's buffer is transferred to a storage
 * thread.
 */
export function cacheWrittenBlocks(cache: RecentBlockCache, download: Download, request: DiskRequest): void {
  if (download.neighbours.all.size === 0 || estimateMissingBytes(download) > CACHE_BYTES_MAX) return;
  if (request.kind === "write_block") cacheBlock(cache, request.hash, request.bytes.slice());
  if (request.kind !== "write_blocks") return;
  const { hashes, bytes, lengths } = request;
  let end = 0;
  for (const [at, length] of lengths.entries()) {
    const hash = hashes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES);
    // Skip small blocks, because the cache has a limited number of entries and they would evict large blocks.
    if (length >= CREDIT_UNIT_BYTES / 2) cacheBlock(cache, toHex(hash), bytes.slice(end, end + length));
    end += length;
  }
}

function cacheBlock(cache: RecentBlockCache, hash: string, bytes: Uint8Array): void {
  setNewest(cache, hash, bytes, CACHE_ENTRIES_MAX);
  let cachedBytes = 0;
  for (const { length } of cache.values()) cachedBytes += length;
  for (const [oldest, { length }] of cache) {
    if (cachedBytes <= CACHE_BYTES_MAX) return;
    cache.delete(oldest);
    cachedBytes -= length;
  }
}

/** Returns the concatenated contents of the given blocks, or null if any of them is not cached. */
export function readCachedBlocks(
  cache: RecentBlockCache,
  index: PackedIndex,
  blocks: readonly number[],
): Uint8Array | null {
  const found: Uint8Array[] = [];
  for (const block of blocks) {
    const bytes = cache.get(hashOfBlock(index, block));
    if (bytes === undefined) return null;
    found.push(bytes);
  }
  if (found.length <= 1) return found[0] ?? null;
  return concatChunks(found);
}
