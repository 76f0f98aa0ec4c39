/** Tests that the incremental parser gives the same index as the strict parser, and rejects the same input. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";
import {
  parseIndexIncrementally,
  type VerifiedIndexText,
} from "../../../../../../kernel/core/index/format/incremental-parse.ts";
import { findCommonRanges } from "../../../../../../kernel/core/index/trees/common-ranges.ts";
import { bytesOf, type ByteString } from "../../../../../../kernel/core/base/text.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import { anyTree, indexOf } from "../../../tree-fixtures.ts";

/** A fake hash that gives every text the same ID, so that only its lines decide whether it is valid. */
const digest = (): Uint8Array => new Uint8Array(32);
const HASH = "ab".repeat(32);

function textOf(lines: readonly string[], blockBytes = 32_768): Uint8Array {
  const header = `DIRSIGNATURE.v1 blake2b/256 block_size=${blockBytes}`;
  return bytesOf([header, ...lines, "0".repeat(64), ""].join("\n") as ByteString);
}
const ANY_IMAGE = { image: null, anyBlockBytes: true };

function parseVerified(text: Uint8Array): VerifiedIndexText {
  const parsed = parseIndex(text, ANY_IMAGE, digest);
  if (!parsed.ok) throw new Error(parsed.code);
  return { text, index: parsed.value };
}

/** Checks that both parsers agree on `lines`, and returns the strict parser's verdict. */
function expectAgreement(old: readonly string[], lines: readonly string[], blockBytes?: number): string {
  const [before, text] = [parseVerified(textOf(old, blockBytes)), textOf(lines, blockBytes)];
  const strict = parseIndex(text, ANY_IMAGE, digest);
  const expected = strict.ok
    ? { index: strict.value, runs: findCommonRanges(before.index, strict.value) }
    : null;
  expect(parseIndexIncrementally(text, ANY_IMAGE, digest, before)).toEqual(expected);
  return strict.ok ? "fine" : strict.code;
}

const anyLines = anyTree.map((tree) =>
  Buffer.from(printIndex(indexOf(tree), digest).text)
    .toString("latin1")
    .split("\n")
    .slice(1, -2),
);
const DIRECTORY_LINES = ["/a", "/b", "/d2", "/d2/a", "/d2/e", "/d2/e/b", "/z", "/", ""];
const FILE_LINES = ["  a f 0", "  d2 s x", "  e f 0", "  z f 0", `  b f 1 ${HASH}`, "  b f 1", "  .. f 0"];
const anyLine = fc.constantFrom(...DIRECTORY_LINES, ...FILE_LINES);
/** Generates an edit that removes up to two lines at a random position and may insert one. */
const anySplice = fc.tuple(fc.nat(12), fc.nat(2), fc.array(anyLine, { maxLength: 1 }));

test("the incremental index parser gives the same result as the strict parser after random line edits", async () => {
  const seen = new Set<string>();
  await fc.assert(
    fc.property(anyLines, fc.array(anySplice, { maxLength: 3 }), (old, splices) => {
      const lines = [...old];
      for (const [at, count, added] of splices) lines.splice(1 + (at % lines.length), count, ...added);
      seen.add(expectAgreement(old, lines));
    }),
    { numRuns: 600, seed: 51 },
  );
  for (const code of ["fine", "index_order", "index_duplicate", "index_conflict"])
    expect(seen).toContain(code);
});

test("the incremental index parser gives the same result as the strict parser when the old and new indexes have little in common", async () => {
  await fc.assert(
    fc.property(anyLines, anyLines, (old, lines) => void expectAgreement(old, lines)),
    { numRuns: 100, seed: 51 },
  );
});

test.each([
  ["a new file with the name of a copied directory", "/|/a|/b|/c", "/|  c f 0|/a|/b|/c", "index_conflict"],
  [
    "a new directory with the name of a copied link",
    "/|/a|  x s y|/a/b",
    "/|/a|  x s y|/a/b|/a/x",
    "index_conflict",
  ],
  ["a line that is a prefix of the old one", "/|  a f 0|  b s xy", "/|  a f 0|  b s x", "fine"],
  ["a file that has become a directory", "/|/a|  x f 0|/b", "/|/a|/a/x|/b", "fine"],
  [
    "copied files whose directory line was removed",
    "/|/a|  y f 0|/b|  x f 0",
    "/|/a|  y f 0|  x f 0",
    "index_order",
  ],
  ["a copied directory without its parent", "/|/a|/a/b|/a/c", "/|/a/b|/a/c", "index_order"],
  ["a range that appears twice", "/|  a f 0|  b f 0", "/|  a f 0|  b f 0|  a f 0|  b f 0", "index_order"],
  ["a repeated last line of a range", "/|/a|  a f 0", "/|/a|  a f 0|  a f 0", "index_duplicate"],
])(
  "the incremental index parser gives the same result as the strict parser for %s",
  (_, old, lines, code) => {
    expect(expectAgreement(old.split("|"), lines.split("|"))).toBe(code);
  },
);

test("the incremental index parser applies size limits to the whole index, including the lines that it reuses from the old one", () => {
  const large = (name: string): string => `  ${name} f ${2 ** 52} ${HASH}`;
  const old = ["/", "  b f 0", large("c")];
  expect(expectAgreement(old, ["/", large("a"), ...old.slice(1)], 2 ** 52)).toBe("image_too_large");
  const deep = ["/", ...Array.from({ length: 12 }, (_, at) => `/${"d".repeat(250)}`.repeat(at + 1))];
  expect(expectAgreement(deep, [...deep, `  ${"f".repeat(59)} f 0`])).toBe("fine");
  expect(expectAgreement(deep, [...deep, `  ${"f".repeat(60)} f 0`])).toBe("index_name_too_long");
});

test("the incremental index parser returns null, leaving the work to the strict parser, when the image ID or the block size does not match", () => {
  const before = parseVerified(textOf(["/"]));
  expect(
    parseIndexIncrementally(before.text, ANY_IMAGE, () => new Uint8Array(32).fill(1), before),
  ).toBeNull();
  expect(parseIndexIncrementally(textOf(["/"], 4_096), ANY_IMAGE, digest, before)).toBeNull();
});
