/**
 * Checks the directory walk of an index and the ages of its entries against slow reference implementations that compare
 * path by path.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import { entryOf, hashesOf, pathOf } from "../../../../../kernel/core/index/accessors.ts";
import { agesAfter } from "../../../../../kernel/storage/reuse/file-generations.ts";
import {
  type IndexDirectory,
  subdirectoriesIn,
  rootDirectoryOf,
} from "../../../../../kernel/storage/io/index-directories.ts";
import { digestBytes } from "../../../../support/reference-hashes.ts";
import { anyTree, indexOf, mixTrees, type TestTree } from "../../tree-fixtures.ts";
import { printIndex } from "../../../../support/print-index.ts";

function packTree(tree: TestTree): PackedIndex {
  const body = indexOf(tree);
  const { image, text } = printIndex(body, digestBytes);
  return { ...body, image, textBytes: text.length };
}

function entriesOf(index: PackedIndex): readonly number[] {
  return Array.from({ length: index.entryCount }, (_, at) => at);
}

/** Returns the entry at `path` and all of its descendants. */
function subtreeEntries(index: PackedIndex, path: string): readonly number[] {
  const prefix = path === "/" ? path : `${path}/`;
  return entriesOf(index).filter((at) => `${pathOf(index, at)}/`.startsWith(prefix));
}

function contentAt(index: PackedIndex, path: string): string {
  return JSON.stringify(
    subtreeEntries(index, path).map((at) => [entryOf(index, at), [...hashesOf(index, at)]]),
  );
}

test("walking an index by directory visits each entry once, in order, with the correct path prefix", async () => {
  const siblings = { "/a/b/c": { target: "x" }, "/a-b/c": { target: "x" }, "/ab/c": { target: "x" } };
  await fc.assert(
    fc.property(anyTree, (tree) => {
      const index = packTree(mixTrees(tree, siblings, -1));
      function walk(directory: IndexDirectory): readonly number[] {
        const path = pathOf(index, directory.first - 1);
        expect(directory.prefix).toBe(path === "/" ? path : `${path}/`);
        expect(directory.endBelow - directory.first + 1).toBe(subtreeEntries(index, path).length);
        return [
          ...entriesOf(index).slice(directory.first - 1, directory.end),
          ...subdirectoriesIn(directory).flatMap(walk),
        ];
      }
      expect(walk(rootDirectoryOf(index))).toEqual(entriesOf(index));
    }),
    { numRuns: 100 },
  );
});

test("the age of an index entry is the number of previous versions in which it and its descendants were unchanged", async () => {
  const change = fc.tuple(fc.oneof(fc.constant<TestTree>({}), anyTree), fc.nat(8));
  await fc.assert(
    fc.property(anyTree, fc.array(change, { minLength: 1, maxLength: 4 }), (first, changes) => {
      let tree = first;
      let current = packTree(tree);
      let ages: Uint8Array = new Uint8Array();
      const earlier = [current];
      for (const [over, left] of changes) {
        tree = mixTrees(tree, over, left);
        const index = packTree(tree);
        ages = agesAfter(current, ages, index);
        const expected = entriesOf(index).map((at) => {
          const path = pathOf(index, at);
          const other = earlier.findIndex((each) => contentAt(each, path) !== contentAt(index, path));
          return other < 0 ? earlier.length : other;
        });
        expect([...ages]).toEqual(expected);
        current = index;
        earlier.unshift(index);
      }
    }),
    { numRuns: 300 },
  );
});
