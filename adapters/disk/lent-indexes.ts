/**
 * Large indexes in memory that all threads of one storage see. The main thread keeps those that were used last, and any other as
 * long as its node holds that. It lends them to the requests that name them: each thread would parse them again otherwise, and have
 * all of them a second time.
 */
import type { ImageId } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { Parsed } from "../../kernel/storage/parsed-indexes.ts";
import { rowOf } from "../../kernel/storage/program.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { free } from "../net/own-frame.ts";

/** Of parsed indexes that stay for the next update: 500,000 small files, or two versions of half as many. */
const RECENT_INDEX_BYTES_MAX = 32 * 1024 * 1024;

export type LentIndexes = {
  /** A thread has parsed an index. */
  keep(from: Parsed): void;
  /** Those that a request may read. */
  forRequest(request: DiskRequest): readonly Parsed[];
};

type Kept = Omit<Parsed, "index"> & { readonly index: WeakRef<PackedIndex> };

export function createLentIndexes(recentBytesMax = RECENT_INDEX_BYTES_MAX): LentIndexes {
  const kept = new Map<ImageId, Kept>();
  /** The one that was used last is the last. */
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
    keep(from) {
      for (const [image, each] of kept) if (each.index.deref() === undefined) kept.delete(image);
      kept.set(from.index.image, { ...from, index: new WeakRef(from.index) });
      // The version before is needed until this one is in place. The one before that is needed no more.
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

/** An index in shared memory. Its own is gone then, one array after the other, so that there is never much of it twice. */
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
  if (!(array.buffer instanceof ArrayBuffer)) return array; // lent itself
  const shared = new type(new SharedArrayBuffer(array.byteLength));
  shared.set(array);
  if (array.byteLength === array.buffer.byteLength) free(array.buffer);
  return shared;
}

export function bytesOf(index: PackedIndex): number {
  return Object.values(index).reduce<number>(
    (sum, member) => sum + (ArrayBuffer.isView(member) ? member.byteLength : 0),
    0,
  );
}
