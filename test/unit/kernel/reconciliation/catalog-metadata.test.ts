/** Tests the catalog's hidden and missing versions, and its limit on images. */
import { expect, test } from "vitest";
import {
  checkCatalogCapacity,
  createCatalog,
  dropDirectoryEntries,
  firstSignedTimeOf,
  IMAGES_MAX,
  listingOf,
  putCommitted,
  putPendingUpload,
  removeCommitted,
  setHidden,
  setMissing,
  takeDirty,
  takeRegressed,
} from "../../../../kernel/reconciliation/catalog.ts";
import { A, B, PATH, versionOf } from "../server/replication/replication-rig.ts";

function catalogOf(...paths) {
  const catalog = createCatalog();
  for (const path of paths) putCommitted(catalog, path, versionOf(A, 2));
  takeDirty(catalog);
  return catalog;
}

test.each([
  ["hidden", setHidden, false, [0, 1, 1]],
  ["missing", setMissing, true, [0, 0, 1]],
])("leaves a %s version out of the listing, but not its successor", (_, set, isLost, listed) => {
  const catalog = catalogOf(PATH);
  set(catalog, PATH, false);
  set(catalog, "/site/b", true);
  expect(takeDirty(catalog)).toEqual([]);
  set(catalog, PATH, true);
  expect([takeDirty(catalog), takeRegressed(catalog, "/site")]).toEqual([["/site"], isLost]);
  const counts = [null, A, B].map((image) => {
    if (image !== null) putPendingUpload(catalog, PATH, { ...versionOf(image, 4), stage: "s" });
    return listingOf(catalog, "/site").length;
  });
  expect(counts).toEqual(listed);
  removeCommitted(catalog, PATH, versionOf(A, 2));
  expect([catalog.committed, catalog.sparse.size]).toEqual([0, 0]);
});

test("keeps the time of the first signature until the image changes", () => {
  const catalog = catalogOf(PATH);
  const times = [versionOf(A, 4), versionOf(A, 6), versionOf(B, 8)].map((version) => {
    putCommitted(catalog, PATH, version);
    return firstSignedTimeOf(catalog, PATH) % 10;
  });
  expect(times).toEqual([2, 2, 8]);
});

test("drops only the entries and flags of the given directory", () => {
  const catalog = catalogOf(PATH, "/web/a");
  setMissing(catalog, "/web/a", true);
  expect(["site", "site"].map((key) => dropDirectoryEntries(catalog, key))).toEqual([true, false]);
  expect(["/site", "/web"].map((base) => takeRegressed(catalog, base))).toEqual([false, true]);
  expect(listingOf(catalog, "/web")).toEqual([]);
});

test("leaves capacity for uploads in flight, but always allows a replacement", () => {
  const catalog = { ...catalogOf(PATH), images: IMAGES_MAX - 2 };
  const fits = (path, inFlight) => checkCatalogCapacity(catalog, path, 1, inFlight).ok;
  expect([fits("/site/b", 1), fits("/site/b", 2), fits(PATH, IMAGES_MAX)]).toEqual([true, false, true]);
});
