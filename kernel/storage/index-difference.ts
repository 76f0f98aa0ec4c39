/** The three steps by which an index travels as a difference (`index/sections.ts`). Each reads a whole text, so a disk thread does it. */
import { applyDifference, differenceOf, sumsOfSections } from "../index/sections.ts";
import type { RootName, StorageProgram } from "./call.ts";
import { loadIndex, readUnverified } from "./index-file.ts";
import { ownIndex } from "./parsed-indexes.ts";
import { refuse, StorageRefusal } from "./refusal.ts";
import type { DiskRequest, DiskValue } from "./request.ts";

/** A damaged older text does no harm here: what is made of it counts by its own digest. */
export function* loadOrSum(
  db: RootName,
  { image, orSumsOf }: DiskRequest<"load_index">,
): StorageProgram<DiskValue> {
  try {
    return { kind: "index", index: ownIndex(yield* loadIndex(db, image)) };
  } catch (failure) {
    if (!(failure instanceof StorageRefusal) || orSumsOf === undefined) throw failure;
    const text = yield* readUnverified(db, orSumsOf.like);
    if (text === null || text.length < orSumsOf.bytesMin) throw failure;
    return { kind: "sums", sums: sumsOfSections(text) };
  }
}

/** The text for a side that has sent these sums, or none. */
export function cutIndex(text: Uint8Array, sums: Uint8Array | undefined): DiskValue {
  const difference = sums === undefined ? null : differenceOf(text, sums);
  return difference === null ? { kind: "bytes", bytes: text } : { kind: "difference", bytes: difference };
}

export const OLDER_GONE = "the older index is no longer readable";

/** Refuses: `index_invalid`. */
export function* joinIndex(
  db: RootName,
  { like, difference }: DiskRequest<"join_index">,
): StorageProgram<Uint8Array> {
  const before = typeof like === "string" ? yield* readUnverified(db, like) : like;
  if (before === null) return refuse("index_invalid", OLDER_GONE);
  return (
    applyDifference(before, difference) ??
    refuse("index_invalid", "the delta does not apply to the older index")
  );
}
