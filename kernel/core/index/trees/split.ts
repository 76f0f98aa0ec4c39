/**
 * Splits a tree into the part that a set of edits can affect and the remainder. The cost of editing then depends on the
 * size of the edits, because the remainder is copied in bulk.
 */
import { build, copyEntries, createBuilder, type IndexBody } from "../builder.ts";
import type { DerivedTree, CommonRange } from "./common-ranges.ts";
import { splitPath } from "./mutable-tree.ts";
import { subtreeEnd, entryOfDirectory, findDirectory, findLeaf } from "../accessors.ts";

/** A path that an edit refers to. If `isRecursive` is true, the edit also affects everything below it. */
export type TouchedPath = { readonly path: string; readonly isRecursive: boolean };

/**
 * Splits `index`. Both halves contain the ancestor directories of each named path; every other entry is in exactly one.
 */
export function splitTree(
  index: IndexBody,
  touched: readonly TouchedPath[],
): { readonly part: IndexBody; readonly rest: DerivedTree } {
  const inPart = new Uint8Array(index.entryCount);
  const inRest = new Uint8Array(index.entryCount).fill(1);
  const move = (first: number, end: number): void => {
    inPart.fill(1, first, end);
    inRest.fill(0, first, end);
  };
  inPart[0] = 1;
  for (const { path, isRecursive } of touched) {
    const parts = splitPath(path);
    let prefix = "";
    for (const [at, name] of parts.entries()) {
      prefix += `/${name}`;
      const directory = findDirectory(index, prefix);
      if (directory < 0) {
        const leaf = findLeaf(index, prefix);
        if (leaf >= 0) move(leaf, leaf + 1);
        break;
      }
      const entry = entryOfDirectory(index, directory);
      inPart[entry] = 1;
      if (isRecursive && at === parts.length - 1 && inRest[entry] === 1)
        move(entry, subtreeEnd(index, directory, entry + 1));
    }
  }
  return { part: copySelected(index, inPart).tree, rest: copySelected(index, inRest) };
}

function copySelected(index: IndexBody, selected: Uint8Array): DerivedTree {
  const builder = createBuilder(index.hashName, index.blockBytes);
  const runs: CommonRange[] = [];
  for (let first = 0; first >= 0;) {
    const gap = selected.indexOf(0, first);
    const end = gap < 0 ? selected.length : gap;
    runs.push({ before: first, after: builder.entryCount, count: end - first });
    copyEntries(builder, index, first, end);
    first = selected.indexOf(1, end);
  }
  return { tree: build(builder), runs };
}
