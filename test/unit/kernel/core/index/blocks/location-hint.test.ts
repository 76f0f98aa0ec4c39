/** Tests locating a block from the path and offset hint of a block request, including paths that are not UTF-8. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findHintedBlock, printHintPath } from "../../../../../../kernel/core/index/blocks/location-hint.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../../../../kernel/core/index/packed.ts";
import { hashOfBlock } from "../../../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";

const name = fc
  .uint8Array({ minLength: 1, maxLength: 6 })
  .map((bytes) => bytes.map((byte) => (byte === 0 || byte === 0x2f ? 0x5c : byte)))
  .map((bytes) => String.fromCharCode(...bytes))
  .filter((text) => text !== "." && text !== "..");

/** Builds an index with a two-block file for each name. Every block has a unique hash. */
function indexOf(names: readonly string[]): PackedIndex {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  const sorted = names.toSorted((a, b) => (a < b ? -1 : 1));
  for (const each of sorted) addFile(builder, each as ByteString, false, 40_000);
  const body = build(builder);
  body.hashes.forEach((_, at) => (body.hashes[at] = at % 32 === 0 ? at / 32 : at));
  return { ...body, image: "" } as unknown as PackedIndex;
}

test("the path and offset hint of a block request locates the block for any file name, even one that looks like the escaped form of another", async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(name, { minLength: 1, maxLength: 8 }), (names) => {
      const all = [...new Set([...names, "\xe9", "\\xe9"])];
      const index = indexOf(all);
      for (let block = 0; block < index.blockCount; block++) {
        const file = all.toSorted((a, b) => (a < b ? -1 : 1))[block >> 1] ?? "";
        const hint = printHintPath(`/${file}` as ByteString);
        const offset = (block & 1) * 32_768;
        expect(findHintedBlock(index, hint, offset, hashOfBlock(index, block))).toBe(block);
        expect(findHintedBlock(index, hint, offset + 32_768 * 2, hashOfBlock(index, block))).toBe(null);
        expect(findHintedBlock(index, hint, offset + 1, hashOfBlock(index, block))).toBe(null);
      }
    }),
    { numRuns: 100 },
  );
});
