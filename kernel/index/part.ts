/**
 * Splits a tree into the part that a set of edits can affect and the remainder. The cost of editing then depends on the
 * size of the edits, because the remainder is copied in bulk.
 */
import { build, copyEntries, createBuilder, type IndexBody } from "./builder.ts";
import type { Copied, Run } from "./runs.ts";
import { partsOf } from "./tree.ts";
import { endBelow, entryOfDirectory, findDirectory, findLeaf } from "./view.ts";

/** A path that an edit refers to. If `isRecursive` is true, the edit also affects everything below it. */
export type Named = { readonly path: string; readonly isRecursive: boolean };

/**
 * Splits `index`. Both halves contain the ancestor directories of each named path; every other entry is in exactly one.
 */
export function splitTree(
  index: IndexBody,
  named: readonly Named[],
): { readonly part: IndexBody; readonly rest: Copied } {
  const inPart = new Uint8Array(index.entryCount);
  const inRest = new Uint8Array(index.entryCount).fill(1);
  const move = (first: number, end: number): void => {
    inPart.fill(1, first, end);
    inRest.fill(0, first, end);
  };
  inPart[0] = 1;
  for (const { path, isRecursive: isWhole } of named) {
    const parts = partsOf(path);
    let way = "";
    for (const [at, name] of parts.entries()) {
      way += `/${name}`;
      const directory = findDirectory(index, way);
      if (directory < 0) {
        const leaf = findLeaf(index, way);
        if (leaf >= 0) move(leaf, leaf + 1);
        break;
      }
      const entry = entryOfDirectory(index, directory);
      inPart[entry] = 1;
      if (isWhole && at === parts.length - 1 && inRest[entry] === 1)
        move(entry, endBelow(index, directory, entry + 1));
    }
  }
  return { part: copyOf(index, inPart).tree, rest: copyOf(index, inRest) };
}

function copyOf(index: IndexBody, taken: Uint8Array): Copied {
  const builder = createBuilder(index.hashName, index.blockBytes);
  const runs: Run[] = [];
  for (let first = 0; first >= 0; ) {
    const gap = taken.indexOf(0, first);
    const end = gap < 0 ? taken.length : gap;
    runs.push({ before: first, after: builder.entryCount, count: end - first });
    copyEntries(builder, index, first, end);
    first = taken.indexOf(1, end);
  }
  return { tree: build(builder), runs };
}
