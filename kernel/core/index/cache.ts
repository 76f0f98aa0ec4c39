/** An LRU cache of parsed indexes, limited by memory use. Servers use it to serve blocks and to compare images. */
import type { ImageId } from "../model/ids.ts";
import type { PackedIndex } from "./packed.ts";

export type IndexCache = {
  readonly indexes: Map<ImageId, PackedIndex>;
  bytes: number;
  readonly bytesMax: number;
};

export function createIndexCache(bytesMax: number): IndexCache {
  return { indexes: new Map(), bytes: 0, bytesMax };
}

export function cachedIndex(cache: IndexCache, image: ImageId): PackedIndex | null {
  const index = cache.indexes.get(image);
  if (index === undefined) return null;
  cache.indexes.delete(image);
  cache.indexes.set(image, index);
  return index;
}

export function cacheIndex(cache: IndexCache, index: PackedIndex): void {
  if (cache.indexes.has(index.image)) return;
  cache.indexes.set(index.image, index);
  cache.bytes += bytesOfIndex(index);
  for (const [image, oldest] of cache.indexes) {
    if (cache.bytes <= cache.bytesMax || cache.indexes.size === 1) break;
    cache.indexes.delete(image);
    cache.bytes -= bytesOfIndex(oldest);
  }
}

export function evictIndex(cache: IndexCache, image: ImageId): void {
  const index = cache.indexes.get(image);
  if (index === undefined) return;
  cache.indexes.delete(image);
  cache.bytes -= bytesOfIndex(index);
}

/** Estimates the memory that a parsed index uses, in bytes. */
export function bytesOfIndex(index: PackedIndex): number {
  const { hashes, directories, directoryStarts, names, targets } = index;
  const texts = directories.length + directoryStarts.byteLength + names.length + targets.length;
  return hashes.length + texts + index.entryCount * 25;
}
