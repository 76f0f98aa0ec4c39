/** An LRU cache of parsed indexes, limited by memory use. Servers use it to serve blocks and to compare images. */
import type { ImageId } from "../ids.ts";
import type { PackedIndex } from "./packed.ts";

export type IndexCache = {
  readonly held: Map<ImageId, PackedIndex>;
  bytes: number;
  readonly bytesMax: number;
};

export function createIndexCache(bytesMax: number): IndexCache {
  return { held: new Map(), bytes: 0, bytesMax };
}

export function cachedIndex(cache: IndexCache, image: ImageId): PackedIndex | null {
  const index = cache.held.get(image);
  if (index === undefined) return null;
  cache.held.delete(image);
  cache.held.set(image, index);
  return index;
}

export function cacheIndex(cache: IndexCache, index: PackedIndex): void {
  if (cache.held.has(index.image)) return;
  cache.held.set(index.image, index);
  cache.bytes += bytesOfIndex(index);
  for (const [image, oldest] of cache.held) {
    if (cache.bytes <= cache.bytesMax || cache.held.size === 1) break;
    cache.held.delete(image);
    cache.bytes -= bytesOfIndex(oldest);
  }
}

export function dropCached(cache: IndexCache, image: ImageId): void {
  const index = cache.held.get(image);
  if (index === undefined) return;
  cache.held.delete(image);
  cache.bytes -= bytesOfIndex(index);
}

/** Estimates the memory that a parsed index uses, in bytes. */
export function bytesOfIndex(index: PackedIndex): number {
  const { hashes, directories, directoryStarts, names, targets } = index;
  const texts = directories.length + directoryStarts.byteLength + names.length + targets.length;
  return hashes.length + texts + index.entryCount * 25;
}
