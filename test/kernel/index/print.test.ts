/** Tests incremental printing, which copies unchanged lines from the text of the previous index. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { overlaid } from "../../../kernel/index/overlay.ts";
import { printUnsealed } from "../../../kernel/index/print.ts";
import { equalRuns } from "../../../kernel/index/runs.ts";
import { anyTree, indexOf } from "../trees.ts";

test("prints the same text with and without reusing the previous index", () => {
  const leaf = { size: 40_000, mark: 9, executable: false };
  fc.assert(
    fc.property(anyTree, anyTree, (one, two) => {
      const before = indexOf(one);
      const { text } = printUnsealed(before);
      const other = indexOf(two);
      const over = overlaid(before, indexOf({ "/d2/a b": leaf, "/d2/c/\xe9": leaf }));
      for (const { tree, runs } of [{ tree: other, runs: equalRuns(before, other) }, over])
        expect(Buffer.compare(printUnsealed(tree, { text, runs }).text, printUnsealed(tree).text)).toBe(0);
    }),
    { numRuns: 200, seed: 51 },
  );
});
