/** Tests the cache of parsed indexes, which must never change the result of a request. */
import { expect, test } from "vitest";
import { digestBytes } from "../../../../support/reference-hashes.ts";
import { parseIndex } from "../../../../../kernel/core/index/format/parse.ts";
import {
  borrowIndex,
  returnBorrowedIndex,
  findParsedIndex,
} from "../../../../../kernel/storage/database/parsed-index-cache.ts";
import { detachResult } from "../../../../../kernel/storage/buffer-ownership.ts";
import { resultCodeOf, mustRun, runDiskRequest, sealTree, createSimWorld } from "../storage-fixtures.ts";

test("parses and validates an index again when its header or footer differs from the cached one", () => {
  const world = createSimWorld("weak");
  const { index, text } = sealTree(world, { file: "1", other: "2" });
  const { image } = index;
  const store = (bytes: Uint8Array) => runDiskRequest(world, { kind: "store_index", image, text: bytes });
  expect(resultCodeOf(store(text))).toBe("fine");
  const line = Buffer.from(text).indexOf("\n");
  const last = text.length - 1;
  for (const at of [0, line - 1, line, last - 64, last - 1, last]) {
    const changed = Uint8Array.from(text);
    changed[at] = (changed[at] ?? 0) ^ 1;
    const fresh = parseIndex(changed, { image }, digestBytes);
    expect([at, resultCodeOf(store(changed))]).toEqual([at, fresh.ok ? "fine" : "index_invalid"]);
  }
  expect(resultCodeOf(store(text))).toBe("fine");
});

test("the cached index stays intact when a result that contains it is transferred to another thread", () => {
  const world = createSimWorld("weak");
  const { index, text } = sealTree(world, { file: "1", "sub/link": { to: "../file" } });
  const { image } = index;
  const transferList = new Set<ArrayBuffer>();
  const message = detachResult(runDiskRequest(world, { kind: "store_index", image, text }), transferList, 1);
  expect(transferList.size).toBeGreaterThan(0);
  const received = structuredClone(message, { transfer: [...transferList] });
  expect(received).toEqual({ ok: true, value: { kind: "index", index } });
  expect(mustRun(world, "index", { kind: "load_index", image }).index).toEqual(index);
});

test("an index that another thread has parsed is reused only for identical text, and only until every borrower has released it", () => {
  const world = createSimWorld("weak");
  const { index } = sealTree(world, { "lent to another thread": "1" });
  const shared = { index, around: "header and footer" };
  expect(findParsedIndex(index.image, shared.around)).toBeNull();
  borrowIndex(shared);
  expect(findParsedIndex(index.image, shared.around)).toBe(index);
  expect(findParsedIndex(index.image, "another header")).toBeNull();
  borrowIndex(shared); // a second routine borrows the same index
  returnBorrowedIndex(shared);
  expect(findParsedIndex(index.image, shared.around)).toBe(index);
  returnBorrowedIndex(shared);
  expect(findParsedIndex(index.image, shared.around)).toBeNull();
});
