/** Tests the hash table that finds a block of an index by its hash. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findBlock, buildBlockTable } from "../../../../../../kernel/core/index/blocks/block-table.ts";
import { hashOfBlock } from "../../../../../../kernel/core/index/accessors.ts";
import { indexOf } from "../../../tree-fixtures.ts";

test("finds the last block with a given hash, even among hashes with the same prefix", async () => {
  const hash = fc.tuple(fc.nat(3), fc.nat(3));
  await fc.assert(
    fc.property(fc.array(hash, { minLength: 1, maxLength: 20 }), fc.nat(20), (hashBytes, limit) => {
      const index = indexOf({ "/a": { size: hashBytes.length * 32_768, mark: 0, executable: false } });
      for (const [block, [first, last]] of hashBytes.entries()) {
        index.hashes[block * 32] = first;
        index.hashes[block * 32 + 31] = last;
      }
      const hashes = hashBytes.map((_, block) => hashOfBlock(index, block));
      const end = Math.min(limit, hashBytes.length);
      const table = buildBlockTable(index, [{ first: 0, end }]);
      const listed = hashes.slice(0, end);
      expect(hashes.map((each) => findBlock(table, index, each))).toEqual(
        hashes.map((each) => listed.lastIndexOf(each)),
      );
    }),
    { numRuns: 300 },
  );
});
