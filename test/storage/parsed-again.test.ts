/** Tests the cache of parsed indexes, which must never change the result of a request. */
import { expect, test } from "vitest";
import { digestBytes } from "../digest.ts";
import { parseIndex } from "../../kernel/index/parse.ts";
import { borrow, giveBack, ownIndex, takeParsed } from "../../kernel/storage/parsed-indexes.ts";
import { codeOf, done, run, sealedOf, simWorld } from "./world.ts";

test("parses and validates an index again when its header or footer differs from the cached one", () => {
  const world = simWorld("weak");
  const { index, text } = sealedOf(world, { file: "1", other: "2" });
  const { image } = index;
  const store = (bytes: Uint8Array) => run(world, { kind: "store_index", image, text: bytes });
  expect(codeOf(store(text))).toBe("fine");
  const line = Buffer.from(text).indexOf("\n");
  const last = text.length - 1;
  for (const at of [0, line - 1, line, last - 64, last - 1, last]) {
    const changed = Uint8Array.from(text);
    changed[at] = (changed[at] ?? 0) ^ 1;
    const fresh = parseIndex(changed, { image }, digestBytes);
    expect([at, codeOf(store(changed))]).toEqual([at, fresh.ok ? "fine" : "index_invalid"]);
  }
  expect(codeOf(store(text))).toBe("fine");
});

test("the cached index stays intact when a returned copy is transferred to another thread", () => {
  const world = simWorld("weak");
  const { index, text } = sealedOf(world, { file: "1", "sub/link": { to: "../file" } });
  const { image } = index;
  const first = done(world, "index", { kind: "store_index", image, text }).index;
  expect(first).toEqual(index);
  expect(ownIndex(first)).toEqual(first);
  structuredClone(first, {
    transfer: Object.values(first).flatMap((each) => (ArrayBuffer.isView(each) ? [each.buffer] : [])),
  });
  expect(first.hashes).toHaveLength(0);
  expect(done(world, "index", { kind: "load_index", image }).index).toEqual(index);
});

test("uses an index shared by another thread only for identical text, and only until its last release", () => {
  const world = simWorld("weak");
  const { index } = sealedOf(world, { "lent to another thread": "1" });
  const lent = { index, around: "header and footer" };
  expect(takeParsed(index.image, lent.around)).toBeNull();
  borrow(lent);
  expect(takeParsed(index.image, lent.around)).toBe(index);
  expect(takeParsed(index.image, "another header")).toBeNull();
  borrow(lent); // a second routine borrows the same index
  giveBack(lent);
  expect(takeParsed(index.image, lent.around)).toBe(index);
  giveBack(lent);
  expect(takeParsed(index.image, lent.around)).toBeNull();
});
