/**
 * Checks the directory walk of an index and the ages of its entries against slow reference implementations that compare
 * path by path.
 */
import fc from "fast-check";
import { expect, test } from "vitest";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { entryOf, hashesOf, pathOf } from "../../kernel/index/view.ts";
import { agesAfter } from "../../kernel/storage/descent.ts";
import { type Folder, foldersIn, topOf } from "../../kernel/storage/layout.ts";
import { digestBytes } from "../digest.ts";
import { anyTree, indexOf, mixed, type Tree } from "../kernel/trees.ts";
import { printIndex } from "../print-index.ts";

function packed(tree: Tree): PackedIndex {
  const body = indexOf(tree);
  const { image, text } = printIndex(body, digestBytes);
  return { ...body, image, textBytes: text.length };
}

function entriesOf(index: PackedIndex): readonly number[] {
  return Array.from({ length: index.entryCount }, (_, at) => at);
}

/** Returns the entry at `path` and all of its descendants. */
function within(index: PackedIndex, path: string): readonly number[] {
  const prefix = path === "/" ? path : `${path}/`;
  return entriesOf(index).filter((at) => `${pathOf(index, at)}/`.startsWith(prefix));
}

function contentAt(index: PackedIndex, path: string): string {
  return JSON.stringify(within(index, path).map((at) => [entryOf(index, at), [...hashesOf(index, at)]]));
}

test("the directory walk visits each entry once, in order, with the correct path prefix", () => {
  const siblings = { "/a/b/c": { target: "x" }, "/a-b/c": { target: "x" }, "/ab/c": { target: "x" } };
  fc.assert(
    fc.property(anyTree, (tree) => {
      const index = packed(mixed(tree, siblings, -1));
      function walk(folder: Folder): readonly number[] {
        const path = pathOf(index, folder.first - 1);
        expect(folder.prefix).toBe(path === "/" ? path : `${path}/`);
        expect(folder.endBelow - folder.first + 1).toBe(within(index, path).length);
        return [...entriesOf(index).slice(folder.first - 1, folder.end), ...foldersIn(folder).flatMap(walk)];
      }
      expect(walk(topOf(index))).toEqual(entriesOf(index));
    }),
    { numRuns: 100 },
  );
});

test("an entry's age is the number of previous versions in which it and its descendants were unchanged", () => {
  const change = fc.tuple(fc.oneof(fc.constant<Tree>({}), anyTree), fc.nat(8));
  fc.assert(
    fc.property(anyTree, fc.array(change, { minLength: 1, maxLength: 4 }), (first, changes) => {
      let tree = first;
      let present = packed(tree);
      let ages: Uint8Array = new Uint8Array();
      const earlier = [present];
      for (const [over, left] of changes) {
        tree = mixed(tree, over, left);
        const index = packed(tree);
        ages = agesAfter(present, ages, index);
        const wanted = entriesOf(index).map((at) => {
          const path = pathOf(index, at);
          const other = earlier.findIndex((each) => contentAt(each, path) !== contentAt(index, path));
          return other < 0 ? earlier.length : other;
        });
        expect([...ages]).toEqual(wanted);
        present = index;
        earlier.unshift(index);
      }
    }),
    { numRuns: 300 },
  );
});
