/**
 * Cache of large parsed indexes, held in memory that all storage threads share.
 *
 * The main thread holds strong references to the most recently used indexes, and weak references to any others that its
 * node still uses. It attaches an index to each request that needs it. Without this cache, every thread would parse the
 * index again and keep its own copy.
 */
import type { ImageId } from "../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../kernel/core/index/packed.ts";
import type { CachedIndex } from "../../kernel/storage/database/parsed-index-cache.ts";
import { requestSpecOf } from "../../kernel/storage/request-table.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { freeBuffer } from "../process/frame-transfer.ts";

/**
 * Memory limit for indexes cached for the next update: enough for 500,000 small files, or two versions of half that
 * size.
 */
const RECENT_INDEX_BYTES_MAX = 32 * 1024 * 1024;

export type SharedIndexCache = {
  /** Adds an index that a storage thread has parsed. */
  add(parsed: CachedIndex): void;
  /** Returns the cached indexes that a request may read. */
  forRequest(request: DiskRequest): readonly CachedIndex[];
};

type SharedIndexEntry = Omit<CachedIndex, "index"> & { readonly index: WeakRef<PackedIndex> };

export function createSharedIndexCache(recentBytesMax = RECENT_INDEX_BYTES_MAX): SharedIndexCache {
  const cached = new Map<ImageId, SharedIndexEntry>();
  /** Strong references in LRU order, with the most recently used index last. */
  const recent = new Map<ImageId, PackedIndex>();

  function markRecentlyUsed(index: PackedIndex): void {
    if (indexSizeBytes(index) > recentBytesMax) return;
    recent.delete(index.image);
    recent.set(index.image, index);
    let bytes = 0;
    for (const each of recent.values()) bytes += indexSizeBytes(each);
    for (const [image, each] of recent) {
      if (bytes <= recentBytesMax) return;
      recent.delete(image);
      bytes -= indexSizeBytes(each);
    }
  }

  return {
    add(parsed) {
      for (const [image, each] of cached) if (each.index.deref() === undefined) cached.delete(image);
      cached.set(parsed.index.image, { ...parsed, index: new WeakRef(parsed.index) });
      // The previous version's index is needed until this version is committed. The index from two versions ago can be
      // evicted.
      const obsolete = parsed.since === undefined ? undefined : cached.get(parsed.since.image)?.since?.image;
      if (obsolete !== undefined) recent.delete(obsolete);
      markRecentlyUsed(parsed.index);
    },
    forRequest(request) {
      if (cached.size === 0) return [];
      if (request.kind === "drop_index") recent.delete(request.image);
      return (requestSpecOf(request).indexes?.(request) ?? []).flatMap((image) => {
        const found = typeof image === "string" ? cached.get(image) : undefined;
        const index = found?.index.deref();
        if (found === undefined || index === undefined) return [];
        markRecentlyUsed(index);
        return [{ ...found, index }];
      });
    },
  };
}

/** Moves an index into shared memory. Each array is freed right after it is copied, which keeps peak memory low. */
export function shareIndex(index: PackedIndex): PackedIndex {
  const fields = Object.entries(index).map(([name, field]) => [name, shareArray(field)]);
  return Object.fromEntries(fields) as PackedIndex;
}

function shareArray(field: unknown): unknown {
  if (field instanceof Uint8Array) return moveToSharedMemory(field, Uint8Array);
  if (field instanceof Uint32Array) return moveToSharedMemory(field, Uint32Array);
  return field instanceof Float64Array ? moveToSharedMemory(field, Float64Array) : field;
}

type NumberArray = Uint8Array | Uint32Array | Float64Array;

function moveToSharedMemory(
  array: NumberArray,
  type: new (buffer: SharedArrayBuffer) => NumberArray,
): NumberArray {
  if (!(array.buffer instanceof ArrayBuffer)) return array; // The array is already in shared memory.
  const shared = new type(new SharedArrayBuffer(array.byteLength));
  shared.set(array);
  if (array.byteLength === array.buffer.byteLength) freeBuffer(array.buffer);
  return shared;
}

/** Returns the total size of an index's typed arrays in bytes. */
export function indexSizeBytes(index: PackedIndex): number {
  return Object.values(index).reduce<number>(
    (sum, field) => sum + (ArrayBuffer.isView(field) ? field.byteLength : 0),
    0,
  );
}

/** Returns the size of the parsed index in a result, or 0 if it has none. */
export function resultIndexBytes(result: DiskResult): number {
  return result.ok && "index" in result.value ? indexSizeBytes(result.value.index) : 0;
}
