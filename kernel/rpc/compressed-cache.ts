/**
 * Cache of compressed block responses, so that a server forwards blocks as they arrived instead of compressing them for
 * each peer.
 *
 * An entry serves only a request for exactly the same blocks. Servers send such requests because they all divide a
 * compressible image into the same pieces (`block-scheduling/sources/image-shares.ts`).
 *
 * Add a received stream only after storage has verified all of its blocks, or a faulty peer's data would be forwarded.
 */
import type { ImageId, MonoMs } from "../core/model/ids.ts";
import { type CompressedData, compressesWell } from "../core/wire/compression.ts";

export type CompressedCache = {
  /** The images and their streams, each from the oldest to the newest. A stream's key lists its block numbers. */
  readonly images: Map<ImageId, { readonly streams: Map<string, CompressedData>; expiresAt: MonoMs }>;
  bytes: number;
};

export const CACHE_BYTES_MAX = 16 * 1024 * 1024;
/** The memory that an entry needs for its key and its objects. */
export const ENTRY_BYTES = 2_048;
/** An image's streams are dropped this long after the last one was added. Its deployment has usually ended by then. */
const LIFETIME_MS = 60_000;

export function createCompressedCache(): CompressedCache {
  return { images: new Map(), bytes: 0 };
}

/** Adds a stream if it compresses well. It is copied, because it may be a view of a larger buffer. */
export function cacheCompressed(
  cache: CompressedCache,
  image: ImageId,
  blocks: readonly number[],
  data: CompressedData,
  now: MonoMs,
): void {
  if (!compressesWell(data)) return;
  const streams = cache.images.get(image)?.streams ?? new Map<string, CompressedData>();
  const key = blocks.join();
  dropStream(cache, streams, key);
  streams.set(key, { ...data, bytes: data.bytes.slice() });
  cache.bytes += data.bytes.length + ENTRY_BYTES;
  cache.images.delete(image);
  cache.images.set(image, { streams, expiresAt: (now + LIFETIME_MS) as MonoMs });
  evictCompressed(cache, now);
}

/** Returns the stream of exactly these blocks, or null if there is none of at least this level. */
export function findCompressed(
  { images }: CompressedCache,
  image: ImageId,
  blocks: readonly number[],
  level: number,
): CompressedData | null {
  const data = level === 0 ? undefined : images.get(image)?.streams.get(blocks.join());
  return data !== undefined && data.level >= level ? data : null;
}

/** Drops the streams that have expired, and the oldest ones while the cache is too large. */
export function evictCompressed(cache: CompressedCache, now: MonoMs): void {
  for (const [image, { streams, expiresAt }] of cache.images) {
    for (const key of streams.keys()) {
      if (now < expiresAt && cache.bytes <= CACHE_BYTES_MAX) return;
      dropStream(cache, streams, key);
    }
    cache.images.delete(image);
  }
}

function dropStream(cache: CompressedCache, streams: Map<string, CompressedData>, key: string): void {
  const data = streams.get(key);
  if (data !== undefined) cache.bytes -= data.bytes.length + ENTRY_BYTES;
  streams.delete(key);
}
