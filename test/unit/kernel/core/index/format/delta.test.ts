/**
 * Tests delta transfer of an index: the text is reconstructed exactly, the delta is small, and a malicious delta cannot
 * exhaust memory.
 */
import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  applyIndexDelta,
  computeIndexDelta,
  sectionChecksumsOf,
} from "../../../../../../kernel/core/index/format/delta.ts";

const hashOf = (seed: number): string => createHash("sha256").update(String(seed)).digest("hex");
const linesOf = (count: number, rest: (at: number) => string): readonly string[] =>
  Array.from({ length: count }, (_, at) => `  f${at} f ${rest(at)}\n`);
const textOf = (lines: readonly string[]): Buffer =>
  Buffer.from(`${lines.join("")}${hashOf(lines.length)}\n`);

/**
 * Transfers `after` to a receiver that has `before`, checks the result, and returns the bytes sent in both directions.
 */
function transferBytes(before: Uint8Array, after: Uint8Array): number {
  const checksums = sectionChecksumsOf(before);
  const delta = computeIndexDelta(after, checksums);
  if (delta !== null) expect(Buffer.compare(applyIndexDelta(before, delta) ?? checksums, after)).toBe(0);
  return checksums.length + (delta ?? after).length;
}

test.each([
  ["distinct files", linesOf(20_000, (at) => `500 ${hashOf(at)}`)],
  ["identical files", linesOf(20_000, () => `500 ${"ab".repeat(32)}`)],
  ["empty files", linesOf(100_000, () => "0")],
  ["blocks of one file", Array.from({ length: 20_000 }, (_, at) => ` ${hashOf(at)}`)],
])(
  "an index delta is less than a fortieth of the size of the index text after one change among %s",
  (_, lines) => {
    const before = textOf(lines);
    for (const [at, removed, ...added] of [
      [0, 0, "  new f 0\n"],
      [7_919, 1, "  other f 0\n"],
      [15_000, 300],
    ] as const)
      expect(transferBytes(before, textOf(lines.toSpliced(at, removed, ...added)))).toBeLessThan(
        before.length / 40,
      );
  },
);

test("applying an index delta reconstructs the new text exactly, even when it repeats parts of the old text", async () => {
  const parts = [...Array.from({ length: 6 }, (_, at) => hashOf(at).repeat(at + 1)), "\n", "0".repeat(700)];
  const anyText = fc
    .array(fc.constantFrom(...parts), { maxLength: 40, size: "max" })
    .map((all) => Buffer.from(all.join("")));
  let shorter = 0;
  await fc.assert(
    fc.property(anyText, anyText, (before, after) => {
      if (transferBytes(before, after) < after.length) shorter += 1;
      transferBytes(before, Buffer.concat([before, before, after]));
    }),
    { numRuns: 200, seed: 51 },
  );
  expect(shorter).toBeGreaterThan(20);
});

const TEXT = textOf(linesOf(1_000, (at) => `1 ${hashOf(at)}`));
const words = (...all: readonly number[]): Uint8Array => new Uint8Array(Uint32Array.from(all).buffer);

test.each([
  ["a truncated instruction", words(0)],
  ["a copy past the end of the old text", words(TEXT.length - 1, 2)],
  ["an offset that wraps around", words(0xfffffffe, 4)],
  ["missing literal bytes", words(0xffffffff, 5, 0)],
  ["a literal length of gigabytes", words(0xffffffff, 0xffffffff)],
  ["repeated copies of the whole old text", words(0, TEXT.length, 0, TEXT.length)],
  ["more instructions than the text has sections", new Uint8Array(8 * TEXT.length)],
])("rejects a delta with %s", (_, delta) => {
  expect(applyIndexDelta(TEXT, delta)).toBeNull();
});

test("no index delta is computed, so the full text is sent, when the section checksums are malformed", () => {
  const checksums = sectionChecksumsOf(TEXT);
  expect(computeIndexDelta(TEXT, checksums)).toHaveLength(8 + 8 + 65);
  for (const wrong of [
    checksums.subarray(0, 0),
    checksums.subarray(0, -1),
    checksums.with(0, 0),
    checksums.with(0, 5),
    checksums.with(0, 255),
  ])
    expect(computeIndexDelta(TEXT, wrong)).toBeNull();
});
