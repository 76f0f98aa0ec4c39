/** An index as its difference: it arrives as it is, in few bytes, and a false difference takes no memory. */
import { createHash } from "node:crypto";
import fc from "fast-check";
import { expect, test } from "vitest";
import { applyDifference, differenceOf, sumsOfSections } from "../../../kernel/index/sections.ts";

const hashOf = (seed: number): string => createHash("sha256").update(String(seed)).digest("hex");
const linesOf = (count: number, rest: (at: number) => string): readonly string[] =>
  Array.from({ length: count }, (_, at) => `  f${at} f ${rest(at)}\n`);
const textOf = (lines: readonly string[]): Buffer =>
  Buffer.from(`${lines.join("")}${hashOf(lines.length)}\n`);

/** Bytes in both directions. */
function travel(before: Uint8Array, after: Uint8Array): number {
  const sums = sumsOfSections(before);
  const difference = differenceOf(after, sums);
  if (difference !== null) expect(Buffer.compare(applyDifference(before, difference) ?? sums, after)).toBe(0);
  return sums.length + (difference ?? after).length;
}

test.each([
  ["files of their own", linesOf(20_000, (at) => `500 ${hashOf(at)}`)],
  ["equal files", linesOf(20_000, () => `500 ${"ab".repeat(32)}`)],
  ["empty files", linesOf(100_000, () => "0")],
  ["blocks of one file", Array.from({ length: 20_000 }, (_, at) => ` ${hashOf(at)}`)],
])("one change among %s takes a fortieth of the text", (_, lines) => {
  const before = textOf(lines);
  for (const [at, removed, ...added] of [
    [0, 0, "  new f 0\n"],
    [7_919, 1, "  other f 0\n"],
    [15_000, 300],
  ] as const)
    expect(travel(before, textOf(lines.toSpliced(at, removed, ...added)))).toBeLessThan(before.length / 40);
});

test("any text arrives as it is, also one that repeats the older one", () => {
  const parts = [...Array.from({ length: 6 }, (_, at) => hashOf(at).repeat(at + 1)), "\n", "0".repeat(700)];
  const anyText = fc
    .array(fc.constantFrom(...parts), { maxLength: 40, size: "max" })
    .map((all) => Buffer.from(all.join("")));
  let shorter = 0;
  fc.assert(
    fc.property(anyText, anyText, (before, after) => {
      if (travel(before, after) < after.length) shorter += 1;
      travel(before, Buffer.concat([before, before, after]));
    }),
    { numRuns: 200, seed: 51 },
  );
  expect(shorter).toBeGreaterThan(20);
});

const TEXT = textOf(linesOf(1_000, (at) => `1 ${hashOf(at)}`));
const words = (...all: readonly number[]): Uint8Array => new Uint8Array(Uint32Array.from(all).buffer);

test.each([
  ["half a step", words(0)],
  ["bytes behind the older text", words(TEXT.length - 1, 2)],
  ["an offset that wraps around", words(0xfffffffe, 4)],
  ["new bytes that do not follow", words(0xffffffff, 5, 0)],
  ["gigabytes of new bytes", words(0xffffffff, 0xffffffff)],
  ["the older text again and again", words(0, TEXT.length, 0, TEXT.length)],
  ["more steps than a text has sections", new Uint8Array(8 * TEXT.length)],
])("a difference with %s is refused", (_, difference) => {
  expect(applyDifference(TEXT, difference)).toBeNull();
});

test("sums that are none, or of far too short sections, get the whole text", () => {
  const sums = sumsOfSections(TEXT);
  expect(differenceOf(TEXT, sums)).toHaveLength(8 + 8 + 65);
  for (const wrong of [
    sums.subarray(0, 0),
    sums.subarray(0, -1),
    sums.with(0, 0),
    sums.with(0, 5),
    sums.with(0, 255),
  ])
    expect(differenceOf(TEXT, wrong)).toBeNull();
});
