/** Tests the choice of a source's block size, and the spellings of that size. */
import { expect, test } from "vitest";
import { parseBlockSize } from "../../../../../adapters/client/input/block-size.ts";
import { addDirectory, addFile, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import { chooseBlockSize } from "../../../../../kernel/storage/source/choose-block-size.ts";

const [SMALL, LARGE] = [32_768, 1_048_576];

function choose(size, wanted) {
  const builder = createBuilder("blake2b/256", SMALL, true);
  addDirectory(builder, "/");
  addFile(builder, "weights", false, size);
  chooseBlockSize(builder, wanted);
  return builder.blockBytes;
}

test.each([
  [SMALL, LARGE, SMALL],
  [SMALL + 1, LARGE, LARGE],
  [53e9, undefined, SMALL],
  [54e9, undefined, LARGE],
])("a file of %d bytes, for which the user wants %s, has blocks of %i bytes", (size, wanted, chosen) => {
  expect(choose(size, wanted)).toBe(chosen);
});

test("a source that needs large blocks is refused with small ones, and the message names the remedy", () => {
  expect(() => choose(54e9, SMALL)).toThrow("a version with blocks of 1 MiB would fit");
});

test.each([
  [LARGE, ["1MiB", "1M", "1 mb", "1024k", "1048576"]],
  [SMALL, ["32KiB", "32K", "32kB", "32768"]],
  ["auto", ["auto", "AUTO"]],
  [null, ["", "64K", "1", "1G", "-1M", "1.0M", "large"]],
])("parses a block size as %s", (size, texts) => {
  expect(texts.map(parseBlockSize)).toEqual(texts.map(() => size));
});
