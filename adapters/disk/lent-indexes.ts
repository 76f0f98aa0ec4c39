/**
 * Cache of large parsed indexes, held in memory that all storage threads share.
 *
 * The main thread holds strong references to the most recently used indexes, and weak references to any others that its
 * node still uses. It attaches an index to each request that needs it. Without this cache, every thread would parse the
 * index again and keep its own copy.
 */
import type { ImageId } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { Parsed } from "../../kernel/storage/parsed-indexes.ts";
import { rowOf } from "../../kernel/storage/program.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { free } from "../net/own-frame.ts";

/**
 * Memory limit for indexes cached for the next update: enough for 500,000 small files, or two versions of half that
 * size.
 */
const RECENT_INDEX_BYTES_MAX = 32 * 1024 * 1024;

export type LentIndexes = {
  /** Adds an index that a storage thread has parsed. */
  add(from: Parsed): void;
  /** Returns the cached indexes that a request may read. */
  forRequest(request: DiskRequest): readonly Parsed[];
};

type Kept = Omit<Parsed, "index"> & { readonly index: WeakRef<PackedIndex> };

export function createLentIndexes(recentBytesMax = RECENT_INDEX_BYTES_MAX): LentIndexes {
  const kept = new Map<ImageId, Kept>();
  /** Strong references in LRU order, with the most recently used index last. */
  const recent = new Map<ImageId, PackedIndex>();

  function remember(index: PackedIndex): void {
    if (bytesOf(index) > recentBytesMax) return;
    recent.delete(index.image);
    recent.set(index.image, index);
    let bytes = 0;
    for (const each of recent.values()) bytes += bytesOf(each);
    for (const [image, each] of recent) {
      if (bytes <= recentBytesMax) return;
      recent.delete(image);
      bytes -= bytesOf(each);
    }
  }

  return {
    add(from) {
      for (const [image, each] of kept) if (each.index.deref() === undefined) kept.delete(image);
      kept.set(from.index.image, { ...from, index: new WeakRef(from.index) });
      // The previous version's index is needed until this version is committed, but the index before that can be
      // evicted.
      const before = from.since === undefined ? undefined : kept.get(from.since.image)?.since?.image;
      if (before !== undefined) recent.delete(before);
      remember(from.index);
    },
    forRequest(request) {
      if (kept.size === 0) return [];
      if (request.kind === "drop_index") recent.delete(request.image);
      return (rowOf(request).indexes?.(request) ?? []).flatMap((image) => {
        const found = typeof image === "string" ? kept.get(image) : undefined;
        const index = found?.index.deref();
        if (found === undefined || index === undefined) return [];
        remember(index);
        return [{ ...found, index }];
      });
    },
  };
}

/** Moves an index into shared memory. Each array is freed right after it is copied, which keeps peak memory low. */
export function shareIndex(index: PackedIndex): PackedIndex {
  const members = Object.entries(index).map(([name, member]) => [name, shareArray(member)]);
  return Object.fromEntries(members) as PackedIndex;
}

function shareArray(member: unknown): unknown {
  if (member instanceof Uint8Array) return copyOf(member, Uint8Array);
  if (member instanceof Uint32Array) return copyOf(member, Uint32Array);
  return member instanceof Float64Array ? copyOf(member, Float64Array) : member;
}

type Numbers = Uint8Array | Uint32Array | Float64Array;

function copyOf(array: Numbers, type: new (buffer: SharedArrayBuffer) => Numbers): Numbers {
  if (!(array.buffer instanceof ArrayBuffer)) return array; // The array is already in shared memory.
  const shared = new type(new SharedArrayBuffer(array.byteLength));
  shared.set(array);
  if (array.byteLength === array.buffer.byteLength) free(array.buffer);
  return shared;
}

/** Returns the total size of an index's typed arrays in bytes. */
export function bytesOf(index: PackedIndex): number {
  return Object.values(index).reduce<number>(
    (sum, member) => sum + (ArrayBuffer.isView(member) ? member.byteLength : 0),
    0,
  );
}
