/** Tests that the verified-file table may forget a record, but never matches a file that it should not. */
import { expect, test } from "vitest";
import { FINGERPRINT_WORDS } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  addRecord,
  carryRecord,
  exportRecords,
  importRecords,
  isRecorded,
  verifiedTableBytes,
} from "../../../../../kernel/storage/io/verified-file-table.ts";

const KEY = Uint32Array.of(0xdead_beef, 7);
const createTable = (slots: number): Uint32Array =>
  new Uint32Array(new ArrayBuffer(verifiedTableBytes(slots)));
const stampOf = (inode: number, ctime = 50, mtime = 40): Uint32Array =>
  Uint32Array.of(1, inode, 0, 100, 0, mtime, 0, ctime, 9, 0);

test("a record does not match after any bit of the fingerprint or of the content key has changed", () => {
  const table = createTable(1_024);
  addRecord(table, stampOf(5), KEY, 0);
  const flipped = (words: Uint32Array, bit: number): Uint32Array =>
    words.map((word, at) => (at === bit >> 5 ? word ^ (1 << bit) : word));
  const bits = (words: number): readonly number[] => Array.from({ length: words * 32 }, (_, bit) => bit);
  expect(isRecorded(table, stampOf(5), KEY, 0)).toBe(true);
  expect(
    bits(FINGERPRINT_WORDS).filter((bit) => isRecorded(table, flipped(stampOf(5), bit), KEY, 0)),
  ).toEqual([]);
  expect(bits(KEY.length).filter((bit) => isRecorded(table, stampOf(5), flipped(KEY, bit), 0))).toEqual([]);
});

test.each([
  ["follows our own change of the ctime", stampOf(5, 50), stampOf(5, 60), true],
  ["stays invalid after another process changed the ctime", stampOf(5, 55), stampOf(5, 60), false],
  ["does not follow a write during our call", stampOf(5, 50), stampOf(5, 60, 41), false],
])("a record %s", (_, before, after, isValid) => {
  const table = createTable(1_024);
  addRecord(table, stampOf(5, 50), KEY, 0);
  carryRecord(table, before, 0, after);
  expect(isRecorded(table, after, KEY, 0)).toBe(isValid);
});

test.each([
  [0.25, 1],
  [4, 0.2],
])("a table with %d times as many files as slots keeps a share of at least %d", (load, share) => {
  const slots = 8_192;
  const table = createTable(slots);
  const stamps = Array.from({ length: slots * load }, (_, inode) => stampOf(inode));
  for (const stamp of stamps) addRecord(table, stamp, KEY, 0);
  expect(stamps.filter((stamp) => isRecorded(table, stamp, KEY, 0)).length).toBeGreaterThanOrEqual(
    stamps.length * share,
  );
});

test("an import restores the records, and a truncated or corrupt file only loses some", () => {
  const table = createTable(1_024);
  addRecord(table, stampOf(5), KEY, 0);
  const bytes = exportRecords(table);
  const survives = (saved: Uint8Array, slots = 1_024): boolean => {
    const loaded = createTable(slots);
    importRecords(loaded, saved);
    return isRecorded(loaded, stampOf(5), KEY, 0);
  };
  expect([survives(bytes), survives(bytes, 2_048)]).toEqual([true, false]);
  for (let at = 0; at < bytes.length; at++) {
    const corrupt = bytes.map((byte, nth) => (nth === at ? byte ^ 1 : byte));
    expect([at, survives(bytes.subarray(0, at)), survives(corrupt)]).toEqual([at, false, false]);
  }
});
