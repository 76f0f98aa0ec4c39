/**
 * Large indexes in memory that all threads of one storage see. The main thread keeps those that were used last, and any other as
 * long as its node holds that. It lends them to the requests that name them: each thread would parse them again otherwise, and have
 * all of them a second time.
 */
import type { ImageId } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { Parsed } from "../../kernel/storage/parsed-indexes.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import { free } from "../net/own-frame.ts";

/** Of parsed indexes that stay for the next update: 500,000 small files, or two versions of half as many. */
const HELD_BYTES_MAX = 32 * 1024 * 1024;

export type LentIndexes = {
  /** A thread has parsed an index. */
  keep(from: Parsed): void;
  /** Those that a request may read. */
  forRequest(request: DiskRequest): readonly Parsed[];
};

type Kept = Omit<Parsed, "index"> & { readonly index: WeakRef<PackedIndex> };

export function createLentIndexes(heldBytesMax = HELD_BYTES_MAX): LentIndexes {
  const kept = new Map<ImageId, Kept>();
  /** The one that was used last is the last. */
  const held = new Map<ImageId, PackedIndex>();

  function hold(index: PackedIndex): void {
    if (bytesOf(index) > heldBytesMax) return;
    held.delete(index.image);
    held.set(index.image, index);
    let bytes = 0;
    for (const each of held.values()) bytes += bytesOf(each);
    for (const [image, each] of held) {
      if (bytes <= heldBytesMax) return;
      held.delete(image);
      bytes -= bytesOf(each);
    }
  }

  return {
    keep(from) {
      for (const [image, each] of kept) if (each.index.deref() === undefined) kept.delete(image);
      kept.set(from.index.image, { ...from, index: new WeakRef(from.index) });
      // The version before is needed until this one is in place. The one before that is needed no more.
      const before = from.since === undefined ? undefined : kept.get(from.since.image)?.since?.image;
      if (before !== undefined) held.delete(before);
      hold(from.index);
    },
    forRequest(request) {
      if (kept.size === 0) return [];
      if (request.kind === "drop_index") held.delete(request.image);
      return imagesIn(request).flatMap((image) => {
        const found = kept.get(image);
        const index = found?.index.deref();
        if (found === undefined || index === undefined) return [];
        hold(index);
        return [{ ...found, index }];
      });
    },
  };
}

function imagesIn(request: DiskRequest): readonly ImageId[] {
  if (request.kind === "write_block" || request.kind === "drop_index") return [];
  const images = [
    ...("sources" in request ? request.sources.map(({ image }) => image) : []),
    request.kind === "find_moved" ? request.older.image : null,
    request.kind === "trim_spare" ? request.present.image : null,
    "before" in request ? request.before : null,
    request.kind === "store_index" || request.kind === "check_index" ? request.like : null,
    "image" in request ? request.image : null,
  ];
  return images.filter((image) => typeof image === "string");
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
