/** Tests the limits of memoisation. */
import { expect, test } from "vitest";
import { memoiseByContent } from "../../../../../kernel/core/base/memoise.ts";

test.each([
  [2_048, 15, true],
  [2_048, 16, false],
  [2_049, 0, false],
])("remembers an input of %i bytes after %i others: %s", (length, others, isRemembered) => {
  const compute = memoiseByContent(() => ({}));
  const first = compute(new Uint8Array(length));
  for (let n = 0; n < others; n++) compute(Uint8Array.of(n));
  expect(compute(new Uint8Array(length)) === first).toBe(isRemembered);
});
