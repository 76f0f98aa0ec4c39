/**
 * Tests the journal's compatibility with other releases, and that it preserves modification times to the nanosecond.
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../adapters/disk/libc.ts";
import { ROOT } from "../../../adapters/mount/file-system.ts";
import { readLines } from "../../../adapters/mount/tree/journal-lines.ts";
import { createTree, type Tree } from "../../../adapters/mount/tree/tree.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { dated, madeVersion } from "./made-version.ts";

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-journal-"));
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));
let folders = 0;

const version = () => madeVersion({ old: { bytes: "of the version" } }, 1_700_000_000_000);
const open = (folder: string): Tree => createTree({ ...dated(version()), changes: folder });
const named = (text: string): ByteString => text as ByteString;

function journalOf(lines: readonly object[]): string {
  return lines
    .map((line) => JSON.stringify(line))
    .map((json) => `${crc32(Buffer.from(json, "latin1")).toString(16).padStart(8, "0")} ${json}\n`)
    .join("");
}

test("reads a journal of an earlier release, whose times are in fractional milliseconds", () => {
  const folder = join(top, String(folders++));
  fs.mkdirSync(join(folder, "data"), { recursive: true });
  fs.writeFileSync(join(folder, "data/1"), "text");
  const lines = [
    { kind: "changes", format: 1, image: version().index.image },
    { kind: "file", path: "/new", at: 1e12, executable: true, size: 0, base: null, data: 1, pieces: [] },
    { kind: "write", data: 1, from: 0, to: 4, at: 1_700_000_000_001 },
    { kind: "directory", path: "/made", base: -1, at: 1_700_000_000_002 },
    { kind: "time", path: "/old", at: 1_700_000_000_000.25 },
  ];
  fs.writeFileSync(join(folder, "journal"), journalOf(lines));
  const tree = open(folder);
  const found = tree.list(ROOT).map(({ name, attributes }) => [name, attributes.modifiedNs]);
  expect(found).toEqual([
    ["made", 1_700_000_000_002_000_000n],
    ["new", 1_700_000_000_001_000_000n],
    ["old", 1_700_000_000_000_250_000n],
  ]);
  expect(tree.find(ROOT, named("new"))).toMatchObject({ mode: 0o755, size: 4 });
  tree.close();
});

test.each([1_700_000_000_123_456_789n, -1n, 2n ** 63n - 1n])(
  "preserves the modification time %s across a restart",
  (time) => {
    const folder = join(top, String(folders++));
    const first = open(folder);
    first.changes?.setModified(first.find(ROOT, named("old")).ino, time);
    first.close();
    const second = open(folder);
    expect(second.find(ROOT, named("old")).modifiedNs).toBe(time);
    second.close();
  },
);

test("rejects a journal with a newer format number, whatever lines follow", () => {
  const text = journalOf([{ kind: "changes", format: 2 }, { kind: "unknown" }]);
  expect(() => readLines(Buffer.from(text))).toThrow(ErrnoError);
});
