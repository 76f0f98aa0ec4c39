/** Tests the detection of names that could collide on some file system, against the runtime's Unicode tables. */
import { expect, test } from "vitest";
import { groupCollidingNames } from "../../../../../kernel/storage/staging/name-collisions.ts";
import type { FileName } from "../../../../../kernel/storage/io/syscall-types.ts";

const nameOf = (text: string) => Buffer.from(text).toString("latin1") as FileName;
const mayCollide = (a: string, b: string) => groupCollidingNames([nameOf(a), nameOf(b)]).length === 1;
const ASCII_PUNCTUATION = /[ -/:-@[-`{-~]/;
const CANONICAL = ["NFC", "NFD"] as const;
const COMPATIBLE = ["NFKC", "NFKD"] as const;

const characters = Array.from({ length: 0x11_0000 }, (_, code) => code)
  .filter((code) => code >= 0x80 && (code < 0xd800 || code >= 0xe000))
  .map((code) => String.fromCodePoint(code));

test("file names count as possibly colliding when they differ only in Unicode normalisation, unless normalising adds ASCII punctuation", () => {
  const missed: string[] = [];
  let tried = 0;
  for (const each of characters) {
    const text = `a${each}b`;
    if (text.normalize("NFKD") === text && text.normalize("NFC") === text) continue; // the character has only one form
    for (const form of [...CANONICAL, ...COMPATIBLE]) {
      const other = text.normalize(form);
      const isPunctuation = form.startsWith("NFK") && ASCII_PUNCTUATION.test(other);
      if (other === text || isPunctuation || other.includes("/")) continue;
      tried += 1;
      if (!mayCollide(text, other)) missed.push(`${form} of U+${each.codePointAt(0)?.toString(16)}`);
    }
  }
  expect(tried).toBeGreaterThan(30_000);
  expect(missed).toEqual([]);
});

test("file names count as possibly colliding when they differ only in the case of a character", () => {
  const missed: string[] = [];
  for (const each of characters)
    for (const other of [each.toUpperCase(), each.toLowerCase()])
      if (other !== each && !mayCollide(`a${each}b`, `a${other}b`)) missed.push(`${each} ${other}`);
  expect(missed).toEqual([]);
});

test.each([
  ["two different letters", ["a", "b"]],
  ["precomposed accented letters", ["über", "uber", "ünï", "plain", "größe", "groess"]],
  ["distinct names in other scripts", ["ключ", "ключи", "鍵", "鎖", "키", "열쇠", "κλειδί", "κλειδα"]],
  ["names that are not UTF-8", ["\xff", "\xfe"]],
])("`groupCollidingNames` finds no possible collision among %s", (_, names) => {
  expect(groupCollidingNames(names.map(nameOf))).toEqual([]);
});

test("`groupCollidingNames` ignores invisible characters, and keeps the names of each group in input order", () => {
  const names = ["A", "B", "a", "b", "foo", "fo\u200do", "c"].map(nameOf);
  const groups = groupCollidingNames(names);
  expect(groups).toContainEqual([
    nameOf("A"),
    nameOf("B"),
    nameOf("a"),
    nameOf("b"),
    nameOf("foo"),
    nameOf("fo\u200do"),
    nameOf("c"),
  ]);
  expect(groupCollidingNames(["A", "B", "a", "b", "c"].map(nameOf))).toEqual([
    ["A", "a"],
    ["B", "b"],
  ]);
});
