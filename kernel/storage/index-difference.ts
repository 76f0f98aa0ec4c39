/** The three steps by which an index travels as a difference (`index/sections.ts`). Each reads a whole text, so a disk thread does it. */
import type { ImageId } from "../ids.ts";
import { applyDifference, differenceOf, sumsOfSections } from "../index/sections.ts";
import type { RootName, StorageProgram } from "./call.ts";
import { readUnverified } from "./index-file.ts";
import { refuse } from "./refusal.ts";
import type { DiskValue } from "./request.ts";

/** A damaged text does no harm here: what is made of it counts by its own digest. */
function* textOf(db: RootName, like: ImageId | Uint8Array): StorageProgram<Uint8Array | null> {
  return typeof like === "string" ? yield* readUnverified(db, like) : like;
}

export function* sumIndex(
  db: RootName,
  like: ImageId | Uint8Array,
  bytesMin: number,
): StorageProgram<Uint8Array> {
  const text = yield* textOf(db, like);
  return text === null || text.length < bytesMin ? new Uint8Array() : sumsOfSections(text);
}

/** The text for a side that has sent these sums, or none. */
export function cutIndex(text: Uint8Array, sums: Uint8Array | undefined): DiskValue {
  const difference = sums === undefined ? null : differenceOf(text, sums);
  return difference === null ? { kind: "bytes", bytes: text } : { kind: "difference", bytes: difference };
}

/** Refuses: `index_invalid`. */
export function* joinIndex(
  db: RootName,
  like: ImageId | Uint8Array,
  difference: Uint8Array,
): StorageProgram<Uint8Array> {
  const before = yield* textOf(db, like);
  const text = before === null ? null : applyDifference(before, difference);
  return text ?? refuse("index_invalid", "the difference does not fit the older index");
}
