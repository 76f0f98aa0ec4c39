/** Tests the invalidation and eviction of cached listings. */
import { expect, test } from "vitest";
import {
  createCatalog,
  listingOf,
  putCommitted,
  removeCommitted,
  setHidden,
} from "../../../../kernel/reconciliation/catalog.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { createListingCache, cachedListing } from "../../../../kernel/reconciliation/listing-cache.ts";
import type { Version } from "../../../../kernel/reconciliation/version.ts";

const BASE = "/k" as VPath;
const version = (timestamp: number): Version => ({
  timestamp,
  image: "ab".repeat(32) as ImageId,
  signatures: [new Uint8Array(64)],
});

test("reuses a cached listing until the base directory changes", () => {
  const [catalog, cache] = [createCatalog(), createListingCache()];
  const changes = [
    () => putCommitted(catalog, "/k/a" as VPath, version(1)),
    () => putCommitted(catalog, "/k/b" as VPath, version(2)),
    () => putCommitted(catalog, "/k/a" as VPath, version(3)),
    () => setHidden(catalog, "/k/b" as VPath, true),
    () => setHidden(catalog, "/k/b" as VPath, false),
    () => removeCommitted(catalog, "/k/a" as VPath, version(3)),
  ];
  for (const change of changes) {
    const before = cachedListing(cache, catalog, BASE);
    change();
    const after = cachedListing(cache, catalog, BASE);
    expect(after).not.toBe(before);
    expect(after).toEqual(listingOf(catalog, BASE));
    expect(cachedListing(cache, catalog, BASE)).toBe(after);
    expect(cache.entries).toBe(after.length);
  }
  removeCommitted(catalog, "/k/b" as VPath, version(2));
  expect(cachedListing(cache, catalog, BASE)).toEqual([]);
  expect(cache).toEqual(createListingCache());
});

test("evicts the least recently used listing when the cache is full", () => {
  const [catalog, cache] = [createCatalog(), createListingCache(10)];
  for (const base of ["a", "b", "c"])
    for (let at = 0; at < 4; at++) putCommitted(catalog, `/${base}/${at}` as VPath, version(1));
  const [a, b] = [cachedListing(cache, catalog, "/a" as VPath), cachedListing(cache, catalog, "/b" as VPath)];
  expect(cachedListing(cache, catalog, "/a" as VPath)).toBe(a);
  cachedListing(cache, catalog, "/c" as VPath);
  expect([...cache.listings.keys()]).toEqual(["/a", "/c"]);
  expect(cachedListing(cache, catalog, "/a" as VPath)).toBe(a);
  expect(cachedListing(cache, catalog, "/b" as VPath)).not.toBe(b);
});
