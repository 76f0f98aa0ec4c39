/** Tests the memory limit of the index cache's entries. */
import { expect, test } from "vitest";
import { type CachedIndex, RecentIndexes } from "../../../../../adapters/client/local/recent-indexes.ts";
import type { IndexBody } from "../../../../../kernel/core/index/builder.ts";

/** Returns an entry whose text and hashes are short views of one buffer. */
function entryOf(bytes: number): CachedIndex {
  const buffer = new Uint8Array(bytes);
  return { text: buffer.subarray(0, 1), index: { hashes: buffer.subarray(1, 2) } as IndexBody };
}

const keysIn = (recent: RecentIndexes): string =>
  ["a", "b", "c"].filter((key) => recent.get(key) !== null).join("");

test("evicts the least recently used index when the buffers exceed the limit", () => {
  const recent = new RecentIndexes(100);
  for (const key of "aab") recent.set(key, entryOf(50));
  recent.get("a");
  recent.set("c", entryOf(50));
  expect(keysIn(recent)).toBe("ac");
});

test("an index that exceeds the limit evicts only the one that it replaces", () => {
  const recent = new RecentIndexes(100);
  for (const key of "ab") recent.set(key, entryOf(50));
  recent.set("b", entryOf(101));
  expect(keysIn(recent)).toBe("a");
});
