/** Tests incremental printing, which copies unchanged lines from the text of the previous index. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { overlayWithRanges } from "../../../../../../kernel/core/index/trees/overlay.ts";
import { printIndexWithoutFooter } from "../../../../../../kernel/core/index/format/print.ts";
import { findCommonRanges } from "../../../../../../kernel/core/index/trees/common-ranges.ts";
import { anyTree, indexOf } from "../../../tree-fixtures.ts";

test("printing an index gives the same text whether or not it reuses unchanged lines of the previous index", async () => {
  const leaf = { size: 40_000, mark: 9, executable: false };
  await fc.assert(
    fc.property(anyTree, anyTree, (one, two) => {
      const before = indexOf(one);
      const { text } = printIndexWithoutFooter(before);
      const other = indexOf(two);
      const over = overlayWithRanges(before, indexOf({ "/d2/a b": leaf, "/d2/c/\xe9": leaf }));
      for (const { tree, runs } of [{ tree: other, runs: findCommonRanges(before, other) }, over])
        expect(
          Buffer.compare(
            printIndexWithoutFooter(tree, { text, runs }).text,
            printIndexWithoutFooter(tree).text,
          ),
        ).toBe(0);
    }),
    { numRuns: 200, seed: 51 },
  );
});
