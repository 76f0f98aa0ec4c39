/** Tests how an image is divided into shares, one for each server that the client uploads to. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  pieceAt,
  pieceLayoutOf,
  positionInShare,
  batchSizeOf,
} from "../../../../../kernel/block-scheduling/sources/image-shares.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../../../kernel/core/index/packed.ts";

function indexOf(blockCount: number, averageBytes: number): PackedIndex {
  return { blockCount, totalBytes: blockCount * averageBytes } as PackedIndex;
}

test("dividing an image into per-server shares puts each block in exactly one share, at a position that can be looked up", async () => {
  const sizes = fc.integer({ min: 1, max: BLOCK_BYTES });
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 10_000 }),
      sizes,
      fc.integer({ min: 1, max: 9 }),
      (count, size, parts) => {
        const seen = new Uint8Array(count);
        for (let part = 0; part < parts; part++) {
          const pieces = pieceLayoutOf(indexOf(count, size), { part, parts });
          for (let at = 0; ; at++) {
            const first = pieceAt(pieces, at);
            if (first === null) break;
            for (let block = first; block < Math.min(count, first + pieces.blocks); block++)
              seen[block] = (seen[block] ?? 0) + 1;
            expect(positionInShare(pieces, first)).toBe(at);
          }
        }
        expect(seen.every((times) => times === 1)).toBe(true);
      },
    ),
    { numRuns: 30, seed: 1 },
  );
});

test("an image of small blocks is divided into pieces with more blocks each, so that their size in bytes stays similar", () => {
  expect(batchSizeOf(indexOf(1_000, BLOCK_BYTES))).toBe(2);
  expect(batchSizeOf(indexOf(6_000, BLOCK_BYTES))).toBe(4);
  expect(batchSizeOf(indexOf(100_000, BLOCK_BYTES))).toBe(8);
  expect(pieceLayoutOf(indexOf(6_000, BLOCK_BYTES), null).blocks).toBe(4);
  expect(pieceLayoutOf(indexOf(20_000, 1_024), null).blocks).toBe(64);
  expect(pieceLayoutOf(indexOf(100, 1_024), { part: 0, parts: 3 }).blocks).toBe(2);
});
