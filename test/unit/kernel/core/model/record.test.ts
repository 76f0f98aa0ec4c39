/** Tests the limits of annotations, and the variables through which hooks receive them. */
import { expect, test } from "vitest";
import { findExceededLimit, mergeAnnotations, variablesOf } from "../../../../../kernel/core/model/record.ts";

const metaOf = (length) => Object.fromEntries(Array.from({ length }, (_, at) => [`k${at}`, ""]));

test.each([
  [{ meta: metaOf(32) }, null],
  [{ meta: metaOf(33) }, "there are 33 metadata keys, and the limit is 32"],
  [{ message: "é".repeat(2_047), meta: { a: "b" } }, null],
  [
    { message: "é".repeat(2_047), meta: { a: "bc" } },
    "the message and the metadata have 4097 bytes, and the limit is 4096",
  ],
])("limits annotations to 32 keys and 4,096 bytes (%#)", (annotations, limit) => {
  expect(findExceededLimit(annotations)).toBe(limit);
});

test("merges metadata by key, and exports it as valid environment variables", () => {
  const merged = mergeAnnotations(
    { message: "a\0b", meta: { "ci.run-id": "1", b: "2" } },
    { meta: { b: "3" } },
  );
  expect(variablesOf(merged)).toEqual({
    CIRUELA_MESSAGE: "ab",
    CIRUELA_META_CI_RUN_ID: "1",
    CIRUELA_META_B: "3",
  });
});
