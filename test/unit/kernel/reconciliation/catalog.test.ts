/**
 * Tests the in-memory catalog: the life cycle of pending and committed versions, its size limits, and its agreement
 * with a simple reference model.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  abortPendingUpload,
  BASE_ENTRIES_MAX,
  basesOf,
  commitPendingUpload,
  createCatalog,
  type CatalogEntry,
  entriesOf,
  dropDirectoryEntries,
  getEntry,
  IMAGES_MAX,
  type PendingUpload,
  EMPTY_CATALOG_ENTRY,
  listingOf,
  putCommitted,
  putPendingUpload,
  removeCommitted,
  revisionOf,
  setHidden,
  takeDirty,
  takeRegressed,
} from "../../../../kernel/reconciliation/catalog.ts";
import { type ImageId, nameOf, parentOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import { compareBytes, utf8Encode } from "../../../../kernel/core/base/text.ts";
import { stateOf, type Version } from "../../../../kernel/reconciliation/version.ts";

const path = (text: string) => text as VPath;
const version = (timestamp: number, image: string): Version => ({
  timestamp,
  image: image.repeat(32) as ImageId,
  signatures: [new Uint8Array(64).fill(timestamp)],
});
const pendingVersion = (timestamp: number, image: string, stage: string): PendingUpload => ({
  ...version(timestamp, image),
  stage,
  mode: "replace",
});

test("the catalog keeps no trace of a pending upload once it has been committed, aborted or removed", () => {
  const catalog = createCatalog();
  putCommitted(catalog, path("/k/a"), version(1, "aa"));
  putPendingUpload(catalog, path("/k/a"), pendingVersion(2, "bb", "s1"));
  expect(listingOf(catalog, path("/k"))).toEqual([["a", stateOf(version(2, "bb"))]]);
  expect(commitPendingUpload(catalog, path("/k/a"), "s1")).toBe(true);
  expect(getEntry(catalog, path("/k/a"))).toEqual({ ...EMPTY_CATALOG_ENTRY, committed: version(2, "bb") });
  putPendingUpload(catalog, path("/k/a"), pendingVersion(3, "cc", "s2"));
  expect(abortPendingUpload(catalog, path("/k/a"), "s2")).toBe(true);
  expect(listingOf(catalog, path("/k"))).toEqual([["a", stateOf(version(2, "bb"))]]);
  expect(removeCommitted(catalog, path("/k/a"), version(2, "bb"))).toBe(true);
  expect(basesOf(catalog)).toEqual([]);
  expect({ ...catalog, revision: 0, dirty: [...catalog.dirty] }).toEqual({
    bases: new Map(),
    dirty: ["/k"],
    regressed: new Set(["/k"]),
    revision: 0,
    images: 0,
    committed: 0,
    pendingUploads: 0,
    sparse: new Map(),
    largeBlockPaths: new Set(),
    unverified: new Set(),
    refCounts: new Map(),
  });
});

test("the catalog marks a base directory as regressed when a version in its listing is aborted or removed", () => {
  const catalog = createCatalog();
  const regressedAfter = (change: () => void): boolean => {
    change();
    return takeRegressed(catalog, path("/k"));
  };
  expect(regressedAfter(() => putCommitted(catalog, path("/k/a"), version(1, "aa")))).toBe(false);
  expect(regressedAfter(() => putPendingUpload(catalog, path("/k/a"), pendingVersion(2, "bb", "s1")))).toBe(
    false,
  );
  expect(regressedAfter(() => abortPendingUpload(catalog, path("/k/a"), "s1"))).toBe(true);
  expect(regressedAfter(() => {})).toBe(false);
  setHidden(catalog, path("/k/a"), true);
  expect(regressedAfter(() => removeCommitted(catalog, path("/k/a"), version(1, "aa")))).toBe(false);
  putCommitted(catalog, path("/k/a"), version(3, "aa"));
  expect(regressedAfter(() => removeCommitted(catalog, path("/k/a"), version(3, "aa")))).toBe(true);
  expect(regressedAfter(() => putCommitted(catalog, path("/k/b"), version(1, "aa")))).toBe(false);
  expect(regressedAfter(() => dropDirectoryEntries(catalog, "k"))).toBe(false);
});

test("ignores a commit, abort or removal that does not match the current version", () => {
  const catalog = createCatalog();
  putCommitted(catalog, path("/k/a"), version(1, "aa"));
  putPendingUpload(catalog, path("/k/a"), pendingVersion(2, "bb", "s2"));
  const before = structuredClone(catalog);
  expect(commitPendingUpload(catalog, path("/k/a"), "s1")).toBe(false);
  expect(abortPendingUpload(catalog, path("/k/a"), "s1")).toBe(false);
  expect(commitPendingUpload(catalog, path("/k/b"), "s2")).toBe(false);
  expect(removeCommitted(catalog, path("/k/a"), version(2, "bb"))).toBe(false);
  expect(removeCommitted(catalog, path("/k/b"), version(1, "aa"))).toBe(false);
  expect(catalog).toEqual(before);
});

test("rejects a new entry and stays unchanged when the catalog is full", () => {
  const catalog = createCatalog();
  putCommitted(catalog, path("/k/a"), version(1, "aa"));
  catalog.images = IMAGES_MAX;
  const before = structuredClone(catalog);
  expect(putPendingUpload(catalog, path("/k/b"), pendingVersion(1, "bb", "s"))).toMatchObject({
    code: "catalog_full",
  });
  expect(catalog).toEqual(before);
  // Replacing adds no entry.
  expect(putPendingUpload(catalog, path("/k/a"), pendingVersion(2, "bb", "s"))).toMatchObject({ ok: true });
  const wide = createCatalog();
  for (let n = 0; n < BASE_ENTRIES_MAX; n++) putCommitted(wide, path(`/k/${n}`), version(1, "aa"));
  expect(putCommitted(wide, path("/k/one-more"), version(1, "aa"))).toMatchObject({ code: "catalog_full" });
  expect(wide.images).toBe(BASE_ENTRIES_MAX);
});

test("sorts base directories by path component", () => {
  const catalog = createCatalog();
  for (const each of ["/k-1/a", "/k/b/x", "/k/a-b/x", "/k/a/z/x", "/k/a/x"]) {
    putCommitted(catalog, path(each), version(1, "aa"));
  }
  expect(basesOf(catalog)).toEqual(["/k/a", "/k/a/z", "/k/a-b", "/k/b", "/k-1"]);
});

/** Reference model: computes the listing of `base` from a flat map of paths. */
function referenceListing(entries: ReadonlyMap<string, CatalogEntry>, base: string) {
  return [...entries]
    .filter(([each]) => parentOf(each as VPath) === base)
    .map(
      ([each, entry]) =>
        [nameOf(each as VPath), stateOf(entry.pending ?? (entry.committed as Version))] as const,
    )
    .toSorted((a, b) => compareBytes(utf8Encode(a[0]), utf8Encode(b[0])));
}

test("the catalog's listings and counters match a reference model after any sequence of operations", async () => {
  const paths = ["/k/a", "/k/b", "/k/é", "/k/\u{1f600}", "/k/\uffee", "/k/d/a", "/m/a"];
  const steps = fc.array(
    fc.tuple(
      fc.constantFrom("put", "promised", "commit", "abort", "remove"),
      fc.constantFrom(...paths),
      fc.integer({ min: 1, max: 3 }),
    ),
    { maxLength: 40, size: "max" },
  );
  let commits = 0;
  await fc.assert(
    fc.property(steps, (all) => {
      const catalog = createCatalog();
      const model = new Map<string, CatalogEntry>();
      const revisions = new Set<string>();
      for (const [operation, where, n] of all) {
        const at = path(where);
        const entry = model.get(where) ?? EMPTY_CATALOG_ENTRY;
        const before = structuredClone(catalog);
        let after: CatalogEntry | null = null; // Null if the operation must have no effect.
        let changed = true;
        if (operation === "put") {
          putCommitted(catalog, at, version(n, "aa"));
          after = { ...entry, committed: version(n, "aa") };
        } else if (operation === "promised") {
          putPendingUpload(catalog, at, pendingVersion(n, "bb", `s${n}`));
          after = { ...entry, pending: pendingVersion(n, "bb", `s${n}`) };
        } else if (operation === "commit") {
          changed = commitPendingUpload(catalog, at, `s${n}`);
          if (entry.pending?.stage === `s${n}`)
            after = { ...EMPTY_CATALOG_ENTRY, committed: version(n, "bb") };
          if (changed) commits += 1;
        } else if (operation === "abort") {
          changed = abortPendingUpload(catalog, at, `s${n}`);
          if (entry.pending?.stage === `s${n}`) after = { ...entry, pending: null };
        } else {
          changed = removeCommitted(catalog, at, version(n, "aa"));
          const current = entry.committed;
          if (current?.timestamp === n && current.image.startsWith("aa"))
            after = { ...entry, committed: null };
        }
        expect(changed).toBe(after !== null);
        if (after === null) {
          expect(catalog).toEqual(before);
          continue;
        }
        if (after.committed === null && after.pending === null) model.delete(where);
        else model.set(where, after);
        const base = parentOf(at) as VPath;
        expect(takeDirty(catalog)).toEqual([base]);
        const revision = revisionOf(catalog, base);
        if (revision > 0) {
          expect(revisions.has(`${base} ${revision}`)).toBe(false);
          revisions.add(`${base} ${revision}`);
        }
      }
      for (const base of ["/k", "/k/d", "/m"]) {
        expect(listingOf(catalog, path(base))).toEqual(referenceListing(model, base));
        expect(entriesOf(catalog, path(base)).map(([name]) => name)).toEqual(
          referenceListing(model, base).map(([name]) => name),
        );
      }
      expect(catalog.images).toBe(model.size);
      expect(catalog.committed).toBe([...model.values()].filter((entry) => entry.committed !== null).length);
      expect(catalog.pendingUploads).toBe(
        [...model.values()].filter((entry) => entry.pending !== null).length,
      );
      expect(new Set(basesOf(catalog))).toEqual(
        new Set([...model.keys()].map((each) => parentOf(each as VPath))),
      );
    }),
  );
  expect(commits).toBeGreaterThan(5); // Guards against a vacuous run.
});
