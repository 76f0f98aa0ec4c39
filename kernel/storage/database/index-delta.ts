/**
 * The three steps of transferring an index as a delta (`format/delta.ts`): checksum the older index, compute the
 * delta, and apply it. Each step reads a whole index, so it runs on a storage thread.
 */
import { applyIndexDelta, computeIndexDelta, sectionChecksumsOf } from "../../core/index/format/delta.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { loadIndex, readUnverifiedIndex } from "./index-file.ts";
import { refuse, StorageRefusal } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskValue } from "../disk-results.ts";
import { indexInMemory } from "./parsed-index-cache.ts";

/**
 * Loads an index or, if it is missing, returns the section checksums of an older one. The older text is not verified,
 * because the index built from it is checked against its own hash.
 */
export function* loadIndexOrChecksums(
  db: RootName,
  { image, orSumsOf }: DiskRequest<"load_index">,
): StorageRoutine<DiskValue> {
  try {
    return { kind: "index", index: yield* loadIndex(db, image) };
  } catch (failure) {
    if (!(failure instanceof StorageRefusal) || orSumsOf === undefined) throw failure;
    if ((indexInMemory(orSumsOf.like)?.textBytes ?? Infinity) < orSumsOf.bytesMin) throw failure;
    const text = yield* readUnverifiedIndex(db, orSumsOf.like);
    if (text === null || text.length < orSumsOf.bytesMin) throw failure;
    return { kind: "sums", sums: sectionChecksumsOf(text) };
  }
}

/**
 * Returns an index as a delta against the receiver's section checksums, or in full if there are none or the delta is
 * not shorter.
 */
export function encodeIndexDelta(text: Uint8Array, sums: Uint8Array | undefined): DiskValue {
  const difference = sums === undefined ? null : computeIndexDelta(text, sums);
  return difference === null ? { kind: "bytes", bytes: text } : { kind: "difference", bytes: difference };
}

export const OLDER_INDEX_UNREADABLE = "the older index is no longer readable";

/**
 * Applies a delta to an older index, and returns the unverified result. Fails with `index_invalid` if the delta does
 * not apply.
 */
export function* reconstructIndex(
  db: RootName,
  { like, difference }: DiskRequest<"join_index">,
): StorageRoutine<Uint8Array> {
  const before = typeof like === "string" ? yield* readUnverifiedIndex(db, like) : like;
  if (before === null) return refuse("index_invalid", OLDER_INDEX_UNREADABLE);
  return (
    applyIndexDelta(before, difference) ??
    refuse("index_invalid", "the delta does not apply to the older index")
  );
}
