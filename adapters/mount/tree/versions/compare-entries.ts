/** Compares files and symbolic links across two versions. */
import { KIND_LINK } from "../../../../kernel/core/index/packed.ts";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { kindOf, sameContent } from "../../../../kernel/core/index/accessors.ts";
import { type MountedVersion, targetOfEntry } from "../nodes.ts";

/** Returns true if two files have the same content, or two links have the same target. */
export function isSameLeaf(a: MountedVersion, entry: number, b: MountedVersion, other: number): boolean {
  const isLink = kindOf(a.index, entry) === KIND_LINK;
  if (isLink !== (kindOf(b.index, other) === KIND_LINK)) return false;
  return isLink
    ? targetOfEntry(a, entry) === targetOfEntry(b, other)
    : hasSameBytes(a.index, entry, b.index, other);
}

/** Returns true if two files have the same block hashes. Indexes with different hash functions never match. */
export function hasSameBytes(a: IndexBody, entry: number, b: IndexBody, other: number): boolean {
  return a.hashName === b.hashName && sameContent(a, entry, b, other);
}
