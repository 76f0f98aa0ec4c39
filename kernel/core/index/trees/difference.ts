/** Compares two trees entry by entry and lists their differences. */
import type { ByteString } from "../../base/text.ts";
import type { IndexBody } from "../builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../packed.ts";
import { entryOf, kindOf, pathOf, sameContent, areComparable } from "../accessors.ts";

export type TreeDifference = {
  readonly kind:
    | "missing" // the entry exists only in the expected tree
    | "extra" // the entry exists only in the actual tree
    | "type" // the entry has a different type (file, directory or link)
    | "mode" // the file's executable bit differs
    | "content"
    | "not_compared" // the files are equally long, but were hashed with different block sizes
    | "target"; // the link's target differs
  readonly path: ByteString;
};

/**
 * Lists the differences between two trees, in the order of `expected`, followed by the entries that only `found` has.
 */
export function differencesBetween(expected: IndexBody, found: IndexBody): readonly TreeDifference[] {
  const entries = new Map<ByteString, number>();
  for (let at = 0; at < found.entryCount; at++) entries.set(pathOf(found, at), at);
  const out: TreeDifference[] = [];
  for (let at = 0; at < expected.entryCount; at++) {
    const path = pathOf(expected, at);
    const other = entries.get(path);
    entries.delete(path);
    if (other === undefined) out.push({ kind: "missing", path });
    else for (const kind of compareEntryPair(expected, at, found, other)) out.push({ kind, path });
  }
  for (const path of entries.keys()) out.push({ kind: "extra", path });
  return out;
}

function compareEntryPair(
  a: IndexBody,
  at: number,
  b: IndexBody,
  other: number,
): readonly TreeDifference["kind"][] {
  const [kindA, kindB] = [kindOf(a, at), kindOf(b, other)];
  const nonFileKinds = [KIND_DIRECTORY, KIND_LINK] as readonly number[];
  if (nonFileKinds.includes(kindA) || nonFileKinds.includes(kindB)) {
    if (kindA !== kindB) return ["type"];
    const [entryA, entryB] = [entryOf(a, at), entryOf(b, other)];
    return entryA.kind === "link" && entryB.kind === "link" && entryA.target !== entryB.target
      ? ["target"]
      : [];
  }
  return [
    ...(kindA === kindB ? [] : (["mode"] as const)),
    ...(sameContent(a, at, b, other)
      ? []
      : ([areComparable(a, at, b, other) ? "content" : "not_compared"] as const)),
  ];
}
