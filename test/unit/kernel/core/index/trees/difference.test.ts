/** Tests the tree diff against a simple reference implementation, and the audit findings that are derived from it. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type AuditExpectation,
  chooseExpectedImage,
  auditServerIndex,
} from "../../../../../../kernel/client/survey/audit.ts";
import type { Address, ImageId } from "../../../../../../kernel/core/model/ids.ts";
import { differencesBetween } from "../../../../../../kernel/core/index/trees/difference.ts";
import { parseIndex } from "../../../../../../kernel/core/index/format/parse.ts";
import { printIndex } from "../../../../../support/print-index.ts";
import type { ReadResult } from "../../../../../../kernel/client/read/reader.ts";
import { utf8Encode } from "../../../../../../kernel/core/base/text.ts";
import { digestBytes } from "../../../../../support/reference-hashes.ts";
import { anyTree, indexOf, type TestTree } from "../../../tree-fixtures.ts";

test("reports each difference between two trees exactly once", async () => {
  await fc.assert(
    fc.property(anyTree, anyTree, (one, two) => {
      const [a, b] = [indexOf(one), indexOf(two)];
      const reported = differencesBetween(a, b).map(({ kind, path }) => `${kind} ${path}`);
      expect(new Set(reported)).toEqual(new Set(referenceDiff(withDirectories(one), withDirectories(two))));
      expect(reported.length).toBe(new Set(reported).size);
      expect(differencesBetween(a, a)).toEqual([]);
    }),
    { numRuns: 300 },
  );
});

type TreeNode = TestTree[string] | "directory";

function withDirectories(tree: TestTree): Readonly<Record<string, TreeNode>> {
  const out: Record<string, TreeNode> = { "/": "directory", ...tree };
  for (const path of Object.keys(tree))
    for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1))
      out[path.slice(0, end)] = "directory";
  return out;
}

function referenceDiff(
  a: Readonly<Record<string, TreeNode>>,
  b: Readonly<Record<string, TreeNode>>,
): readonly string[] {
  return [...new Set([...Object.keys(a), ...Object.keys(b)])].flatMap((path) => {
    const [one, two] = [a[path], b[path]];
    if (two === undefined) return [`missing ${path}`];
    if (one === undefined) return [`extra ${path}`];
    if (one === "directory" || two === "directory") return one === two ? [] : [`type ${path}`];
    if ("target" in one || "target" in two) {
      if (!("target" in one && "target" in two)) return [`type ${path}`];
      return one.target === two.target ? [] : [`target ${path}`];
    }
    return [
      ...(one.executable === two.executable ? [] : [`mode ${path}`]),
      ...(one.size === two.size && (one.mark === two.mark || one.size === 0) ? [] : [`content ${path}`]),
    ];
  });
}

const TREE: TestTree = {
  "/a": { size: 5, mark: 1, executable: false },
  "/d/b": { size: 40_000, mark: 2, executable: true },
};
const validIndex = printIndex(indexOf(TREE), digestBytes);

/** Returns the reader's result for a server that sends `text` as its index. */
function readingOf(text: Uint8Array, signers: number, timestamp = 1): ReadResult {
  const parsed = parseIndex(text, { image: null }, digestBytes);
  if (!parsed.ok) return { ok: false, code: "index_invalid", detail: parsed.code, text };
  const provenance = {
    address: "1.1.1.1:1" as Address,
    timestamp,
    hosts: new Map(),
    signers: [],
    arriving: null,
    signatures: [],
  };
  const keys = Array.from({ length: signers }, () => "key") as never[];
  return { ok: true, index: parsed.value, text, file: null, provenance: { ...provenance, signers: keys } };
}

function edited(change: (text: string) => string): Uint8Array {
  return utf8Encode(change(String.fromCharCode(...validIndex.text)));
}

test("an audit reports a different finding for a wrong image ID, a missing file, a changed mode and a corrupted byte", () => {
  const right = readingOf(validIndex.text, 0);
  if (!right.ok) throw new Error("the unmodified index must be valid");
  const expected: AuditExpectation = { image: right.index.image, index: right.index };
  expect(auditServerIndex(expected, right)).toBeNull();
  const findingForValidTree = (tree: TestTree) =>
    auditServerIndex(expected, readingOf(printIndex(indexOf(tree), digestBytes).text, 0));
  expect(findingForValidTree({ "/d/b": TREE["/d/b"] as never })).toMatchObject({
    kind: "wrong_image",
    differences: [{ kind: "missing", path: "/a" }],
  });
  expect(findingForValidTree({ ...TREE, "/a": { size: 5, mark: 1, executable: true } })).toMatchObject({
    kind: "wrong_image",
    differences: [{ kind: "mode", path: "/a" }],
  });
  const otherId = edited((text) => text.replace(/[0-9a-f]{64}\n$/, `${"0".repeat(64)}\n`));
  expect(auditServerIndex(expected, readingOf(otherId, 0))).toMatchObject({ kind: "wrong_id" });
  const flipped = edited((text) => text.replace("02020202", "02020203"));
  expect(auditServerIndex(expected, readingOf(flipped, 0))).toMatchObject({
    kind: "corrupt_index",
    differences: [{ kind: "content", path: "/d/b" }],
  });
  const truncated = edited((text) => text.slice(0, 60));
  expect(auditServerIndex(expected, readingOf(truncated, 0))).toMatchObject({
    kind: "corrupt_index",
    differences: [],
  });
  expect(auditServerIndex({ ...expected, index: null }, readingOf(otherId, 0))).toMatchObject({
    kind: "corrupt_index",
  });
});

test("detects a flipped bit in any byte of an index", () => {
  const right = readingOf(validIndex.text, 0);
  if (!right.ok) throw new Error("the unmodified index must be valid");
  const expected: AuditExpectation = { image: right.index.image, index: right.index };
  for (let at = 0; at < validIndex.text.length; at++) {
    const text = validIndex.text.slice();
    text[at] = (text[at] ?? 0) ^ 1;
    expect(auditServerIndex(expected, readingOf(text, 0)), `byte ${at}`).not.toBeNull();
  }
});

test("an audit compares servers with the newest image signed by a known key when the user specifies no image", () => {
  const other = printIndex(indexOf({}), digestBytes).text;
  const imageOf = (readings: readonly ReadResult[]): ImageId | null =>
    chooseExpectedImage(readings)?.image ?? null;
  expect(imageOf([readingOf(other, 0, 9), readingOf(validIndex.text, 1, 2)])).toBe(validIndex.image);
  expect(imageOf([readingOf(other, 1, 1), readingOf(validIndex.text, 1, 2)])).toBe(validIndex.image);
  expect(imageOf([readingOf(other, 0, 1), readingOf(validIndex.text, 0, 2)])).toBe(validIndex.image);
  expect(imageOf([{ ok: false, code: "unreachable", detail: "" }])).toBeNull();
});
