/** Tests the encoding of shared recipes against `docs/dev/protocol.md`, and its decoder against invalid input. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type ByteString, bytesOf } from "../../../../../kernel/core/base/text.ts";
import {
  addRecipe,
  createRecipeTable,
  decodeRecipes,
  encodeRecipes,
} from "../../../../../kernel/core/delta/recipes.ts";
import { imageOf } from "../../node-rig.ts";

const OWN = "/a" as ByteString;
const BLOCK = { file: OWN, offset: 32_768, length: 1_000 };
const withPath = (path: string) => Uint8Array.of(2, 0, 1, 0, path.length, ...bytesOf(path as ByteString));

test("encodes a recipe, a new block and an unknown block as the protocol specifies", () => {
  const table = createRecipeTable(imageOf(1));
  const other = "/b" as ByteString;
  const copies = [
    { start: 0, end: 256, file: OWN, offset: 32_767 },
    { start: 512, end: 768, file: other, offset: 33_283 },
    { start: 768, end: 1_000, file: other, offset: 33_536 },
  ];
  addRecipe(table, 1, BLOCK, copies);
  addRecipe(table, 2, BLOCK, []);
  const bytes = Uint8Array.of(4, 0, 1, 1, 0, 1, 1, 6, 2, 0x2f, 0x62, 0, 1, 0, 1, 1, 0);
  expect(encodeRecipes(table, [1, 2, 3])).toEqual(bytes);
  expect(decodeRecipes(bytes, [BLOCK, BLOCK, BLOCK, BLOCK])).toEqual([copies, [], null, null]);
});

test.each(["/..", "/../x", "/a/..", "/a/./b", "/a//b", "a/b", "/a/", "/a\0b"])(
  "rejects the path %j",
  (path) => {
    expect(decodeRecipes(withPath(path), [BLOCK])).toBeNull();
  },
);

test.each(["/...", "/..a/.b", "/a\nb", "/\xff"])("accepts the path %j", (path) => {
  expect(decodeRecipes(withPath(path), [BLOCK])?.[0]?.[0]?.file).toBe(path);
});

test("decodes any input to ordered, aligned copies within the block, or rejects it", async () => {
  let accepted = 0;
  const small = fc.array(fc.tuple(fc.nat(2), fc.nat(3), fc.nat(255), fc.nat(2)), { maxLength: 3 });
  await fc.assert(
    fc.property(small, (fields) => {
      const [copies] = decodeRecipes(Uint8Array.of(fields.length + 1, ...fields.flat()), [BLOCK]) ?? [];
      let position = 0;
      for (const { start, end, offset } of copies ?? []) {
        expect([start >= position, start % 256, end > start, end <= BLOCK.length, offset >= 0]).toEqual([
          true,
          0,
          true,
          true,
          true,
        ]);
        position = end;
        accepted += 1;
      }
    }),
    { seed: 89, numRuns: 1_000 },
  );
  expect(accepted).toBeGreaterThan(50);
});

test.each([
  ["a truncated header", [0x80]],
  ["a missing file", [2, 0, 1, 0]],
  ["a truncated path", [2, 0, 1, 0, 3, 0x2f, 0x62]],
  ["a negative offset", [2, 0, 1, 1, 0]],
  ["trailing bytes", [1, 1]],
])("rejects a recipe with %s", (_, bytes) => {
  expect(decodeRecipes(Uint8Array.from(bytes), [{ ...BLOCK, offset: 0 }])).toBeNull();
});

test("limits a path to 4 KiB, a response to 256 KiB and a table to 4 MiB", () => {
  const [table, file] = [createRecipeTable(imageOf(1)), "/abc".repeat(1_024)];
  const copy = { start: 0, end: 256, file, offset: 0 };
  addRecipe(table, 0, BLOCK, [{ ...copy, file: `${file}d` }]);
  for (let block = 1; block <= 1_024; block++) addRecipe(table, block, BLOCK, [copy]);
  const decode = (blocks) =>
    decodeRecipes(
      encodeRecipes(table, blocks),
      blocks.map(() => BLOCK),
    );
  expect(decode([0, 1_007, 1_008])).toEqual([null, [copy], null]);
  expect(decode(Array(70).fill(1)).indexOf(null)).toBe(63);
});
