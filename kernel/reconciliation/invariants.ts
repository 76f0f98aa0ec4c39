/** The invariants of the catalog: its counters and reference counts agree with its entries. */
import { assert } from "../core/base/assert.ts";
import { all, matchesCounts, sum } from "../core/base/iterables.ts";
import type { ImageId, VPath } from "../core/model/ids.ts";
import {
  BASE_ENTRIES_MAX,
  BASES_MAX,
  type Catalog,
  getEntry,
  IMAGES_MAX,
  listedBytesOf,
  headOf,
} from "./catalog.ts";

export function assertInvariants(catalog: Catalog): void {
  const { bases, sparse } = catalog;
  const images: ImageId[] = [];
  let pendingUploads = 0;
  let held = 0;
  for (const [base, { entries, revision, listedBytes, encoded }] of bases) {
    assert(
      entries.size > 0 && entries.size <= BASE_ENTRIES_MAX,
      "a base directory is neither empty nor overfull",
    );
    assert(
      revision > 0 && revision <= catalog.revision,
      "a base directory has a revision that the catalog has issued",
    );
    assert(
      encoded === null || encoded.revision === revision || encoded.changed.size > 0,
      "an outdated encoded listing knows which names have changed",
    );
    assert(
      listedBytes === sum(entries, ([name, entry]) => listedBytesOf(name, entry)),
      "the size of a listing is the sum of its entries",
    );
    for (const [name, { committed, pending, work }] of entries) {
      assert(committed !== null || pending !== null, "a catalog entry has a version");
      assert(
        work === "none" || work === "removing" || pending !== null,
        "only a pending upload is downloaded",
      );
      if (committed !== null) images.push(committed.image);
      if (pending !== null) images.push(pending.image);
      if (pending !== null) pendingUploads += 1;
      if (committed !== null && sparse.get(`${base}/${name}` as VPath)?.isMissing !== true) held += 1;
    }
  }
  assert(bases.size <= BASES_MAX && catalog.images <= IMAGES_MAX, "the catalog is within its limits");
  assert(
    catalog.images === sum(bases.values(), ({ entries }) => entries.size),
    "the catalog counts its paths",
  );
  assert(catalog.committed === held, "the catalog counts the committed versions that are on the disk");
  assert(catalog.pendingUploads === pendingUploads, "the catalog counts its pending uploads");
  assert(
    matchesCounts(catalog.refCounts, images),
    "an image's reference count is the number of its versions",
  );
  assert(
    all(
      sparse,
      ([path, { isHidden, isMissing }]) =>
        !(isHidden || isMissing) || getEntry(catalog, path).committed !== null,
    ),
    "only a committed version is hidden or missing",
  );
  assert(
    catalog.unverified.size === sum(sparse.values(), ({ tree }) => tree === "unidentified") &&
      all(catalog.unverified, (path) => sparse.get(path)?.tree === "unidentified"),
    "the catalog lists its unidentified trees",
  );
  assert(
    catalog.largeBlockPaths.size ===
      sum(catalog.bases.values(), ({ entries }) =>
        sum(entries.values(), (each) => headOf(each)?.hasLargeBlocks === true),
      ) && all(catalog.largeBlockPaths, (path) => headOf(getEntry(catalog, path))?.hasLargeBlocks === true),
    "the catalog lists its paths with large blocks",
  );
}
