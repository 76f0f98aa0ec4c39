/** Tests the ranges of entries that two indexes have in common, against a reference that compares entry by entry. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { IndexBody } from "../../../../../../kernel/core/index/builder.ts";
import {
  composeRanges,
  type CommonRange,
  findCommonRanges,
  uncoveredRanges,
} from "../../../../../../kernel/core/index/trees/common-ranges.ts";
import { entryOf, hashesOf } from "../../../../../../kernel/core/index/accessors.ts";
import { anyTree, indexOf, mixTrees } from "../../../tree-fixtures.ts";

function linesOf(index: IndexBody): readonly string[] {
  return Array.from({ length: index.entryCount }, (_, at) =>
    JSON.stringify([entryOf(index, at), [...hashesOf(index, at)]]),
  );
}

function previousEntryOf(ranges: readonly CommonRange[], entry: number): number {
  const range = ranges.find(({ after, count }) => after <= entry && entry < after + count);
  return range === undefined ? -1 : range.before + entry - range.after;
}

test("`findCommonRanges` covers exactly the entries that are identical in two indexes", async () => {
  await fc.assert(
    fc.property(anyTree, anyTree, fc.nat(5), (one, two, left) => {
      const [before, after] = [indexOf(one), indexOf(mixTrees(one, two, left))];
      const [old, own] = [linesOf(before), linesOf(after)];
      const ranges = findCommonRanges(before, after);
      expect(own.map((_, at) => previousEntryOf(ranges, at))).toEqual(own.map((line) => old.indexOf(line)));
      const inGaps = (side: "before" | "after", lines: readonly string[]) =>
        uncoveredRanges(ranges, side, lines.length).flatMap(({ first, end }) => lines.slice(first, end));
      expect(inGaps("before", old)).toEqual(old.filter((line) => !own.includes(line)));
      expect(inGaps("after", own)).toEqual(own.filter((line) => !old.includes(line)));
      expect(findCommonRanges(after, after)).toEqual([{ before: 0, after: 0, count: after.entryCount }]);
    }),
    { numRuns: 300 },
  );
});

test("`findCommonRanges` follows index order, in which the contents of `/a` come before `/a-b`", () => {
  const file = { size: 1, mark: 1, executable: false };
  const ranges = findCommonRanges(indexOf({ "/a/b/c": file, "/a-b/c": file }), indexOf({ "/a-b/c": file }));
  expect(ranges).toEqual([
    { before: 0, after: 0, count: 1 },
    { before: 4, after: 1, count: 2 },
  ]);
});

test("composing the common ranges of indexes A and B with those of B and C covers the entries that all three share", async () => {
  await fc.assert(
    fc.property(anyTree, anyTree, anyTree, fc.nat(5), (one, two, three, left) => {
      const between = mixTrees(one, two, left);
      const [first, second, third] = [
        indexOf(one),
        indexOf(between),
        indexOf(mixTrees(between, three, left)),
      ];
      const ranges = composeRanges(findCommonRanges(first, second), findCommonRanges(second, third));
      const wanted = linesOf(third).map((line) =>
        linesOf(second).includes(line) ? linesOf(first).indexOf(line) : -1,
      );
      expect(wanted.map((_, at) => previousEntryOf(ranges, at))).toEqual(wanted);
    }),
    { numRuns: 200 },
  );
});
