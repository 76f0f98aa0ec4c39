/** Compares incrementally updated listings and partial listings with listings that are built from scratch. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  commitPendingUpload,
  createCatalog,
  getEntry,
  listingOf,
  newestEntriesIn,
  putCommitted,
  putPendingUpload,
  removeCommitted,
  setHidden,
} from "../../../../kernel/reconciliation/catalog.ts";
import { listingBytes, partOfListing } from "../../../../kernel/reconciliation/listing-cache.ts";
import type { Version } from "../../../../kernel/reconciliation/version.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { toHex } from "../../../../kernel/core/base/text.ts";
import { encodeListing } from "../../../../kernel/core/wire/files/state-file.ts";

const BASE = "/k" as VPath;
const pathOf = (name: string | number): VPath => `${BASE}/${name}` as VPath;
const version = (timestamp: number, count = 1): Version => ({
  timestamp,
  image: "ab".repeat(32) as ImageId,
  signatures: Array.from({ length: count }, (_, at) => new Uint8Array(64).fill(at)),
});

function catalogOf(count: number, timeOf = (at: number): number => at): ReturnType<typeof createCatalog> {
  const catalog = createCatalog();
  for (let at = 0; at < count; at++) putCommitted(catalog, pathOf(at), version(timeOf(at)));
  return catalog;
}

const changeArbitrary = fc.record({
  name: fc.constantFrom("!", "0", "7", "21", "a", "ä", "\uffff", "😀", "n".repeat(200)),
  what: fc.constantFrom("put", "promise", "commit", "remove", "hide", "show"),
  timestamp: fc.constantFrom(1, 300, 1_700_000_000_000),
  count: fc.integer({ min: 1, max: 3 }),
});

test("an incrementally updated listing has the same bytes as 0.6.12 would encode, even when its CBOR length header grows", async () => {
  const rounds = fc.array(fc.array(changeArbitrary, { maxLength: 3 }), { minLength: 5, maxLength: 20 });
  await fc.assert(
    fc.property(fc.constantFrom(1, 22, 254), rounds, (entries, all) => {
      const catalog = catalogOf(entries);
      let before = "";
      for (const changes of all) {
        for (const { name, what: operation, timestamp, count } of changes) {
          const path = pathOf(name);
          if (operation === "put") putCommitted(catalog, path, version(timestamp, count));
          if (operation === "promise")
            putPendingUpload(catalog, path, { ...version(timestamp, count), stage: "s", mode: "replace" });
          if (operation === "commit") commitPendingUpload(catalog, path, "s");
          if (operation === "remove")
            removeCommitted(catalog, path, getEntry(catalog, path).committed ?? version(0));
          if (operation === "hide" || operation === "show") setHidden(catalog, path, operation === "hide");
        }
        const { bytes, sameSince } = listingBytes(catalog, BASE, 1);
        const text = Buffer.from(bytes).toString("hex");
        expect(text).toBe(Buffer.from(encodeListing(listingOf(catalog, BASE))).toString("hex"));
        if (sameSince !== null) expect(text).toBe(before);
        before = text;
      }
    }),
    { numRuns: 30 },
  );
});

test("changing one entry of a cached listing does not read the other entries, and committing that entry leaves the bytes unchanged", () => {
  const catalog = createCatalog();
  let reads = 0;
  for (let at = 0; at < 500; at++) {
    const counted = Object.defineProperty(version(at), "image", {
      get: () => toHex(new Uint8Array(32).fill(++reads)),
    });
    putCommitted(catalog, pathOf(at), counted);
  }
  listingBytes(catalog, BASE, 128);
  reads = 0;
  putPendingUpload(catalog, pathOf("new"), { ...version(9), stage: "s", mode: "replace" });
  expect(listingBytes(catalog, BASE, 128).sameSince).toBeNull();
  const { revision } = catalog;
  commitPendingUpload(catalog, pathOf("new"), "s");
  expect([listingBytes(catalog, BASE, 128).sameSince, reads]).toEqual([revision, 0]);
});

test.each([
  ["rise", (at: number) => at],
  ["fall", (at: number) => 1_000 - at],
  ["repeat", (at: number) => (at * 7) % 5],
])("selects the same newest entries as a full sort when timestamps %s", (_, timeOf) => {
  const sorted = Array.from(
    { length: 1_000 },
    (__, at) => [String(at), version(timeOf(at))] as const,
  ).toSorted((a, b) => b[1].timestamp - a[1].timestamp || (a[0] < b[0] ? -1 : 1));
  expect(newestEntriesIn(catalogOf(1_000, timeOf), BASE, 37, ({ committed }) => committed)).toEqual(
    sorted.slice(0, 37),
  );
});

test("returns a partial listing that matches the full listing and has at most 256 entries", () => {
  const catalog = catalogOf(1_000);
  setHidden(catalog, pathOf(999), true);
  const whole = listingOf(catalog, BASE);
  expect(partOfListing(catalog, BASE, { newest: 2 })).toEqual(whole.slice(-2));
  expect(partOfListing(catalog, BASE, { name: "0" })).toEqual(whole.slice(0, 1));
  expect(partOfListing(catalog, BASE, { name: "999" }).map(([name]) => name)).toEqual(["999"]); // hidden, but still served
  for (const part of [{ name: "absent" }, { name: "a/b" }, { name: "" }, { newest: 0 }])
    expect(partOfListing(catalog, BASE, part)).toEqual([]);
  expect(partOfListing(catalog, BASE, { newest: 2 ** 50 })).toHaveLength(256);
});
