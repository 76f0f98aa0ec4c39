/** Tests the bindings to the C library. */
import { expect, test } from "vitest";

test("loads twice in one process, as it does if a program depends on two versions of the package", async () => {
  const file = new URL("../../../../adapters/process/libc.ts", import.meta.url).href;
  const [first, second] = [await import(file), await import(`${file}?second=.ts`)];
  expect(second).not.toBe(first);
  expect(Object.keys(second)).toEqual(Object.keys(first));
});
