/** Tests the batch helpers and the search for duplicate blocks against their definitions. */
import { expect, test } from "vitest";
import {
  bitmapOf,
  bytesOfGivenBlocks,
  countWholeBlocks,
  hashesOfBlocks,
  prefixBitmap,
} from "../../../../../../kernel/core/index/blocks/block-batch.ts";
import { duplicateBlockRings } from "../../../../../../kernel/core/index/blocks/duplicate-blocks.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../../kernel/core/index/builder.ts";

/** Returns a file of 4-byte blocks with a short last one. The hashes differ only in their last two bytes, and so collide. */
function fileOf(contents: readonly number[]) {
  const builder = createBuilder("blake2b/256", 4);
  addDirectory(builder, "/");
  addFile(builder, "a", false, 4 * contents.length - 1);
  const index = build(builder);
  for (const [block, content] of contents.entries())
    index.hashes.set([content >> 8, content], 32 * block + 30);
  return index;
}
const range = (count: number) => [...Array(count).keys()];

test("selects the lengths and hashes of exactly the given blocks", () => {
  const index = fileOf(range(10));
  for (const count of range(18)) expect(prefixBitmap(count)).toEqual(bitmapOf(range(count)));
  expect(
    [null, bitmapOf([1, 9]), bitmapOf([0])].map((given) => bytesOfGivenBlocks(index, range(10), given)),
  ).toEqual([39, 7, 4]);
  expect(hashesOfBlocks(index, [3, 2, 5, 6, 9])).toEqual(fileOf([3, 2, 5, 6, 9]).hashes);
  expect([3, 4, 6, 7].map((bytes) => countWholeBlocks([4, 3], bytes))).toEqual([0, 1, 1, 2]);
});

test("links the blocks with the same hash and length, and gives up after 256 collisions", () => {
  expect([...duplicateBlockRings(fileOf([1, 2, 1, 1, 1]))]).toEqual([2, 1, 3, 0, 4]);
  const ringsOf = (last) => duplicateBlockRings(fileOf([...range(last + 1), last, 0]));
  expect([ringsOf(256)[256], ringsOf(257).length]).toEqual([257, 0]);
});
