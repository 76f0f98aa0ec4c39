/**
 * Tests the journal's compatibility with other releases, and that it preserves modification times to the nanosecond.
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../../../../adapters/process/libc.ts";
import { ROOT_INO } from "../../../../../../adapters/mount/file-system-interface.ts";
import { parseJournal } from "../../../../../../adapters/mount/tree/journal/journal-format.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { withSignatureTimes, createInMemoryVersion } from "../../../client/blocks/in-memory-version.ts";

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-journal-"));
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));
let directoryCount = 0;

const version = () => createInMemoryVersion({ old: { bytes: "of the version" } }, 1_700_000_000_000);
const open = (directory: string): OverlayTree =>
  createOverlayTree({ ...withSignatureTimes(version()), changes: directory });
const toName = (text: string): ByteString => text as ByteString;

function journalOf(lines: readonly object[]): string {
  return lines
    .map((line) => JSON.stringify(line))
    .map((json) => `${crc32(Buffer.from(json, "latin1")).toString(16).padStart(8, "0")} ${json}\n`)
    .join("");
}

test("reads a mount journal written by an earlier Ciruela release, which stored times in fractional milliseconds", () => {
  const directory = join(top, String(directoryCount++));
  fs.mkdirSync(join(directory, "data"), { recursive: true });
  fs.writeFileSync(join(directory, "data/1"), "text");
  const lines = [
    { kind: "changes", format: 1, image: version().index.image },
    { kind: "file", path: "/new", at: 1e12, executable: true, size: 0, base: null, data: 1, pieces: [] },
    { kind: "write", data: 1, from: 0, to: 4, at: 1_700_000_000_001 },
    { kind: "directory", path: "/made", base: -1, at: 1_700_000_000_002 },
    { kind: "time", path: "/old", at: 1_700_000_000_000.25 },
  ];
  fs.writeFileSync(join(directory, "journal"), journalOf(lines));
  const tree = open(directory);
  const found = tree.list(ROOT_INO).map(({ name, attributes }) => [name, attributes.modifiedNs]);
  expect(found).toEqual([
    ["made", 1_700_000_000_002_000_000n],
    ["new", 1_700_000_000_001_000_000n],
    ["old", 1_700_000_000_000_250_000n],
  ]);
  expect(tree.find(ROOT_INO, toName("new"))).toMatchObject({ mode: 0o755, size: 4 });
  tree.close();
});

test.each([1_700_000_000_123_456_789n, -1n, 2n ** 63n - 1n])(
  "preserves the modification time %s across a restart",
  (time) => {
    const directory = join(top, String(directoryCount++));
    const first = open(directory);
    first.changes?.setModified(first.find(ROOT_INO, toName("old")).ino, time);
    first.close();
    const second = open(directory);
    expect(second.find(ROOT_INO, toName("old")).modifiedNs).toBe(time);
    second.close();
  },
);

test("rejects a journal with a newer format number, whatever lines follow", () => {
  const text = journalOf([{ kind: "changes", format: 2 }, { kind: "unknown" }]);
  expect(() => parseJournal(Buffer.from(text))).toThrow(ErrnoError);
});
