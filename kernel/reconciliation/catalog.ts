/**
 * The catalog: the in-memory record of the versions that this server stores or is downloading, grouped by base
 * directory.
 *
 * Each path has a committed version (on disk and visible), a pending upload (accepted and recorded on disk, but not
 * complete), or both. The head of a path is its pending upload if there is one, and otherwise its committed version.
 *
 *   empty -> pending -> committed -> empty (removal)
 *               `-> previous state (abort)
 *
 * Listings advertise the head, because ciruela 0.6.12 lists a running download in place of the committed version and
 * the digests of both implementations must agree.
 *
 * Every change marks its base directory dirty and gives it a new revision, so that a digest computed concurrently is
 * recognised as stale.
 */
import { assert } from "../core/base/assert.ts";
import {
  compareVPath,
  type ImageId,
  joinVPath,
  keyOf,
  nameOf,
  parentOf,
  type VPath,
} from "../core/model/ids.ts";
import {
  updateSparseMetadata,
  sparseMetadataAt,
  type SparseMetadataTable,
  type TreeState,
} from "./sparse-metadata.ts";
import { okResult, type Result, errorResult } from "../core/base/result.ts";
import { compareText } from "../core/base/text.ts";
import {
  compareVersions,
  stateOf,
  type Version,
  VERSION_SIGNATURES_MAX,
  type UploadMode,
} from "./version.ts";
import type { IncrementalListing } from "../core/wire/messages/incremental-listing.ts";
import { LISTING_BYTES_MAX, LISTING_ENTRIES_MAX } from "../core/wire/limits.ts";
import { type Listing, listedBytes } from "../core/wire/signed-state.ts";
import type { Release } from "../core/model/release.ts";

/** An accepted upload that is not committed yet, with the tag of its staging directory and its upload mode. */
export type PendingUpload = Version & { readonly stage: string; readonly mode: UploadMode };
/** The catalog's record of one path. Rarely used fields are stored separately (`sparse-metadata.ts`). */
export type CatalogEntry = {
  readonly committed: Version | null;
  readonly pending: PendingUpload | null;
  readonly work: PathActivity;
};
/**
 * The operation in progress at a path; there is at most one. `unsure` means that a commit failed, so either the old or
 * the new image may be on disk until the path has been recovered.
 */
export type PathActivity = "none" | "fetching" | "committing" | "unsure" | "removing";

/** Maximum number of base directories: about as many as gossip can cycle through in an hour. */
export const BASES_MAX = 100_000;
/** Maximum number of images in one base directory, which is the most that a listing can hold. */
export const BASE_ENTRIES_MAX = LISTING_ENTRIES_MAX;
/** Maximum number of images on one server (the design target). Each takes about 400 bytes of memory. */
export const IMAGES_MAX = 1_000_000;

export type BaseDir = {
  readonly entries: Map<string, CatalogEntry>;
  revision: number;
  /**
   * Upper bound on the encoded size of this directory's listing, in bytes. It holds regardless of whether pending
   * uploads are committed or aborted.
   */
  listedBytes: number;
  /** Cache for long listings: the encoded bytes as of `revision`, and the names that have changed since. */
  encoded: { readonly listing: IncrementalListing; revision: number; readonly changed: Set<string> } | null;
};
export type Catalog = {
  readonly bases: Map<VPath, BaseDir>;
  readonly dirty: Set<VPath>;
  /** Base directories that have lost a version since `takeRegressed` was last called for them. */
  readonly regressed: Set<VPath>;
  /**
   * Revision number of the latest change to the catalog. All base directories share this counter, so none of them ever
   * gets the same revision twice.
   */
  revision: number;
  /** Number of paths in the catalog, including new paths whose first version is still downloading. */
  images: number;
  /** Number of entries whose committed version is on the disk. */
  committed: number;
  pendingUploads: number;
  readonly sparse: SparseMetadataTable;
  /** The paths whose tree is `unidentified` in `sparse`, which may be too large to search for each probe. */
  readonly unverified: Set<VPath>;
  /** The paths whose head has large blocks. */
  readonly largeBlockPaths: Set<VPath>;
  /** Reference count of each image: the number of committed versions and pending uploads that use it. */
  readonly refCounts: Map<ImageId, number>;
};

/** The entry that lookups return for an unknown path. */
export const EMPTY_CATALOG_ENTRY: CatalogEntry = { committed: null, pending: null, work: "none" };

export function createCatalog(): Catalog {
  return {
    bases: new Map(),
    dirty: new Set(),
    regressed: new Set(),
    revision: 0,
    images: 0,
    committed: 0,
    pendingUploads: 0,
    sparse: new Map(),
    unverified: new Set(),
    largeBlockPaths: new Set(),
    refCounts: new Map(),
  };
}

/** Returns the pending upload if there is one, and otherwise the committed version. */
export function headOf(entry: Pick<CatalogEntry, "committed" | "pending">): Version | null {
  return entry.pending ?? entry.committed;
}

/** Returns true until storage has reported the outcome of a commit or removal. Nothing else may change the path meanwhile. */
export function isChangingTree({ work }: CatalogEntry): boolean {
  return work === "committing" || work === "unsure" || work === "removing";
}

export function isMissingAt(catalog: Catalog, path: VPath): boolean {
  return sparseMetadataAt(catalog.sparse, path).isMissing;
}

/** Returns the head of a path, unless it is a version whose files are missing. A restore is not advertised. */
export function advertisedHeadAt(catalog: Catalog, path: VPath): Version | null {
  const entry = getEntry(catalog, path);
  return isMissingAt(catalog, path) && headOf(entry)?.image === entry.committed?.image ? null : headOf(entry);
}

/**
 * Returns the entry for `path`, or an empty entry if it is unknown. Accepts any path, because peers may send invalid
 * ones.
 */
export function getEntry(catalog: Catalog, path: VPath): CatalogEntry {
  const base = parentOf(path);
  return (
    (base === null ? undefined : catalog.bases.get(base)?.entries.get(nameOf(path))) ?? EMPTY_CATALOG_ENTRY
  );
}

/**
 * Sets the committed version of a path, when it is found at start-up or when its signatures are updated.
 *
 * Fails with `catalog_full` and leaves the catalog unchanged if a size limit would be exceeded.
 */
export function putCommitted(
  catalog: Catalog,
  path: VPath,
  committed: Version,
): Result<CatalogEntry, "catalog_full"> {
  return put(catalog, path, { ...getEntry(catalog, path), committed });
}

/**
 * Sets the pending upload of a path, replacing any that it supersedes.
 *
 * Fails with `catalog_full` and leaves the catalog unchanged if a size limit would be exceeded.
 */
export function putPendingUpload(
  catalog: Catalog,
  path: VPath,
  pending: PendingUpload,
): Result<CatalogEntry, "catalog_full"> {
  return put(catalog, path, { ...getEntry(catalog, path), pending });
}

/**
 * Marks the pending upload with this stage tag as committed. Returns false and does nothing if it has been superseded.
 */
export function commitPendingUpload(
  catalog: Catalog,
  path: VPath,
  stage: string,
  release?: Release,
): boolean {
  const { pending } = getEntry(catalog, path);
  if (pending === null || pending.stage !== stage) return false;
  const { stage: _, mode: __, ...committed } = { ...pending, ...(release && { release }) };
  const { published } = sparseMetadataAt(catalog.sparse, path);
  // The newly committed version is at least as new as the stored high-water mark (`published`), so it now acts as the
  // mark and the stored one can be dropped.
  if (published !== null && compareVersions(pending, published) >= 0)
    updateSparseMetadata(catalog.sparse, path, { published: null });
  store(catalog, path, { committed, pending: null, work: "none" });
  forgetTree(catalog, path);
  return true;
}

function forgetTree(catalog: Catalog, path: VPath): void {
  setTreeState(catalog, path, "as_recorded");
  if (catalog.sparse.has(path)) updateSparseMetadata(catalog.sparse, path, { foundRootMs: null });
}

/** Discards the pending upload with this stage tag. Returns false and does nothing if it has been superseded. */
export function abortPendingUpload(catalog: Catalog, path: VPath, stage: string): boolean {
  const entry = getEntry(catalog, path);
  if (entry.pending === null || entry.pending.stage !== stage) return false;
  store(catalog, path, { committed: entry.committed, pending: null, work: "none" });
  return true;
}

/**
 * Removes the committed version of a path. Returns false and does nothing if `version` is no longer the committed one.
 */
export function removeCommitted(catalog: Catalog, path: VPath, version: Version): boolean {
  const entry = getEntry(catalog, path);
  if (entry.committed === null || compareVersions(entry.committed, version) !== 0) return false;
  store(catalog, path, { ...entry, committed: null });
  return true;
}

/** Drops all entries of a configured directory without touching the disk. Returns true if there were any. */
export function dropDirectoryEntries(catalog: Catalog, key: string): boolean {
  let hadEntries = false;
  for (const base of basesOf(catalog)) {
    if (keyOf(base) !== key) continue;
    hadEntries = true;
    for (const path of pathsIn(catalog, base)) store(catalog, path, EMPTY_CATALOG_ENTRY);
  }
  for (const path of catalog.sparse.keys()) if (keyOf(path) === key) catalog.sparse.delete(path);
  // Clear the `regressed` flags under this directory now. Its digests are no longer compared, so nothing else would
  // ever clear them.
  for (const base of catalog.regressed) if (keyOf(base) === key) catalog.regressed.delete(base);
  return hadEntries;
}

/** Records which operation is in progress at `path`. Does nothing if the path has no entry. */
export function setPathActivity(catalog: Catalog, path: VPath, work: PathActivity): void {
  const entries = catalog.bases.get(baseOf(path))?.entries;
  const entry = entries?.get(nameOf(path));
  if (entry !== undefined && entry.work !== work) entries?.set(nameOf(path), { ...entry, work });
}

/** Records that the committed image was first signed at `since` (Unix time in ms), unless an earlier time is known. */
export function putFirstSignedAt(catalog: Catalog, path: VPath, since: number): void {
  if (since < firstSignedTimeOf(catalog, path))
    updateSparseMetadata(catalog.sparse, path, { firstSigned: since });
}

/** Returns the earliest known signing time of the committed image, or `Infinity` if nothing is committed. */
export function firstSignedTimeOf(catalog: Catalog, path: VPath): number {
  const { committed } = getEntry(catalog, path);
  return sparseMetadataAt(catalog.sparse, path).firstSigned ?? committed?.timestamp ?? Infinity;
}

/** Hides a committed image from the listing of its base directory, or lists it again. */
export function setHidden(catalog: Catalog, path: VPath, isHidden: boolean): void {
  if (
    sparseMetadataAt(catalog.sparse, path).isHidden === isHidden ||
    getEntry(catalog, path).committed === null
  )
    return;
  updateSparseMetadata(catalog.sparse, path, { isHidden });
  markChanged(catalog, baseOf(path), nameOf(path));
}

export function setTreeState({ sparse, unverified }: Catalog, path: VPath, tree: TreeState): void {
  if (sparseMetadataAt(sparse, path).tree === tree) return;
  updateSparseMetadata(sparse, path, { tree });
  if (tree === "unidentified") unverified.add(path);
  else unverified.delete(path);
}

/** Records whether the files of the committed version are missing. Returns false if nothing has changed. */
export function setMissing(catalog: Catalog, path: VPath, isMissing: boolean): boolean {
  if (isMissingAt(catalog, path) === isMissing || getEntry(catalog, path).committed === null) return false;
  updateSparseMetadata(catalog.sparse, path, { isMissing });
  catalog.committed += isMissing ? -1 : 1;
  if (isMissing) catalog.regressed.add(baseOf(path));
  markChanged(catalog, baseOf(path), nameOf(path));
  return true;
}

/** Returns the listing of a base directory, sorted by name. The directory's digest is the hash of this listing. */
export function listingOf(catalog: Catalog, base: VPath): Listing {
  const out: (readonly [name: string, state: ReturnType<typeof stateOf>])[] = [];
  for (const [name, entry] of catalog.bases.get(base)?.entries ?? []) {
    const head = listedHead(catalog, base, name, entry);
    if (head !== null) out.push([name, stateOf(head)]);
  }
  return out.toSorted((a, b) => compareText(a[0], b[0]));
}

/** Returns the version that the listing advertises for an entry, or null if the entry is hidden or missing. */
export function listedHead(catalog: Catalog, base: VPath, name: string, entry: CatalogEntry): Version | null {
  const path = catalog.sparse.size === 0 ? null : joinVPath(base, name);
  if (path === null || !catalog.sparse.has(path)) return headOf(entry);
  const isHidden = entry.pending === null && sparseMetadataAt(catalog.sparse, path).isHidden;
  return isHidden ? null : advertisedHeadAt(catalog, path);
}

/**
 * Returns the `count` most recently signed entries of a base directory, newest first and then by name. Avoids sorting
 * the whole directory.
 *
 * @param versionOf  selects an entry's version, or returns null to skip the entry
 */
export function newestEntriesIn(
  catalog: Catalog,
  base: VPath,
  count: number,
  versionOf: (entry: CatalogEntry, name: string) => Version | null,
): readonly (readonly [name: string, version: Version])[] {
  type NamedVersion = readonly [name: string, version: Version];
  const takeNewest = (all: NamedVersion[]): NamedVersion[] =>
    all.toSorted((a, b) => b[1].timestamp - a[1].timestamp || (a[0] < b[0] ? -1 : 1)).slice(0, count);
  const entries = catalog.bases.get(base)?.entries ?? new Map<string, CatalogEntry>();
  let found: NamedVersion[] = [];
  let minTimestamp = 0;
  entries.forEach((entry, name) => {
    const version = versionOf(entry, name);
    if (version === null || version.timestamp < minTimestamp) return;
    if (found.push([name, version]) < count + SORT_BATCH_ENTRIES) return;
    found = takeNewest(found);
    minTimestamp = found.at(-1)?.[1].timestamp ?? Infinity;
  });
  return takeNewest(found);
}
const SORT_BATCH_ENTRIES = 256;

/** Returns the names and entries of a base directory, sorted by name. */
export function entriesOf(
  catalog: Catalog,
  base: VPath,
): readonly (readonly [name: string, entry: CatalogEntry])[] {
  return [...(catalog.bases.get(base)?.entries ?? [])].toSorted((a, b) => compareText(a[0], b[0]));
}

/** Returns the paths in a base directory, sorted by name. */
export function pathsIn(catalog: Catalog, base: VPath): VPath[] {
  return entriesOf(catalog, base).flatMap(([name]) => joinVPath(base, name) ?? []);
}

/** Returns all base directories that have at least one entry, sorted. */
export function basesOf(catalog: Catalog): readonly VPath[] {
  return [...catalog.bases.keys()].toSorted(compareVPath);
}

/** Returns a number that changes whenever the base directory changes, or 0 if the directory is empty. */
export function revisionOf(catalog: Catalog, base: VPath): number {
  return catalog.bases.get(base)?.revision ?? 0;
}

/** Returns the base directories that have changed since the last call, sorted, including any that are now empty. */
export function takeDirty(catalog: Catalog): readonly VPath[] {
  if (catalog.dirty.size === 0) return [];
  const out = [...catalog.dirty].toSorted(compareVPath);
  catalog.dirty.clear();
  return out;
}

/**
 * Returns true if the base directory has lost a version since the last call, so that its older digests advertise data
 * it no longer has.
 */
export function takeRegressed(catalog: Catalog, base: VPath): boolean {
  return catalog.regressed.delete(base);
}

/**
 * Checks that the catalog has capacity for a version at `path` with this many signatures, after `inFlight` other new
 * entries that are still being written. Replacing an entry always succeeds unless the new version has more signatures.
 */
export function checkCatalogCapacity(
  catalog: Catalog,
  path: VPath,
  signatures: number,
  inFlight: number,
): Result<true, "catalog_full"> {
  const base = baseOf(path);
  const found = catalog.bases.get(base);
  const growthBytes =
    listedBytes(nameOf(path), signatures) - listedBytesOf(nameOf(path), found?.entries.get(nameOf(path)));
  if (
    growthBytes > 0 &&
    (found?.listedBytes ?? 0) + growthBytes + inFlight * ENTRY_BYTES_MAX > LISTING_BYTES_MAX
  )
    return errorResult("catalog_full", base);
  if (found === undefined && catalog.bases.size + inFlight >= BASES_MAX)
    return errorResult("catalog_full", "base directories");
  if (found?.entries.has(nameOf(path)) !== true) {
    if (catalog.images + inFlight >= IMAGES_MAX) return errorResult("catalog_full", "images");
    if ((found?.entries.size ?? 0) + inFlight >= BASE_ENTRIES_MAX) return errorResult("catalog_full", base);
  }
  return okResult(true);
}

/**
 * Maximum size of one listing entry, in bytes. This much is reserved in the listing for each new image until its real
 * size is counted.
 */
const ENTRY_BYTES_MAX = listedBytes("n".repeat(255), VERSION_SIGNATURES_MAX);

/** Returns the encoded size of an entry in the listing, using the larger of its committed and pending versions. */
export function listedBytesOf(name: string, entry: CatalogEntry = EMPTY_CATALOG_ENTRY): number {
  const count = signatureCountOf(entry);
  return count === null ? 0 : listedBytes(name, count);
}

function signatureCountOf({ committed, pending }: CatalogEntry): number | null {
  if (committed === null && pending === null) return null;
  return Math.max(committed?.signatures.length ?? 0, pending?.signatures.length ?? 0);
}

/**
 * Stores a catalog entry. It can only fail with `catalog_full` for a new path, never when it updates an existing one.
 */
function put(catalog: Catalog, path: VPath, entry: CatalogEntry): Result<CatalogEntry, "catalog_full"> {
  const isNew = catalog.bases.get(baseOf(path))?.entries.has(nameOf(path)) !== true;
  const capacity = isNew
    ? checkCatalogCapacity(catalog, path, signatureCountOf(entry) ?? 0, 0)
    : okResult(true);
  if (!capacity.ok) return capacity;
  store(catalog, path, entry);
  return okResult(entry);
}

function store(catalog: Catalog, path: VPath, entry: CatalogEntry): void {
  const base = baseOf(path);
  const name = nameOf(path);
  assert(joinVPath(base, name) === path, "an image's path consists of its base directory and its name");
  const found = catalog.bases.get(base) ?? {
    entries: new Map<string, CatalogEntry>(),
    revision: 0,
    listedBytes: 0,
    encoded: null,
  };
  const before = found.entries.get(name);
  if (entry.committed === null) setMissing(catalog, path, false);
  if (entry.committed?.image !== before?.committed?.image) forgetTree(catalog, path);
  if (
    !sparseMetadataAt(catalog.sparse, path).isHidden &&
    isRegression(headOf(entry), headOf(before ?? EMPTY_CATALOG_ENTRY))
  )
    catalog.regressed.add(base);
  updateFirstSigned(catalog, path, before?.committed ?? null, entry.committed);
  for (const version of [entry.committed, entry.pending]) adjustRefCount(catalog, version, 1);
  for (const version of [before?.committed, before?.pending]) adjustRefCount(catalog, version ?? null, -1);
  if (headOf(entry)?.hasLargeBlocks) catalog.largeBlockPaths.add(path);
  else catalog.largeBlockPaths.delete(path);
  const gone = entry.committed === null && entry.pending === null;
  found.listedBytes += listedBytesOf(name, entry) - listedBytesOf(name, before);
  if (gone) found.entries.delete(name);
  else found.entries.set(name, entry);
  catalog.images += (gone ? 0 : 1) - (before === undefined ? 0 : 1);
  catalog.committed += (entry.committed === null ? 0 : 1) - ((before?.committed ?? null) === null ? 0 : 1);
  catalog.pendingUploads += (entry.pending === null ? 0 : 1) - ((before?.pending ?? null) === null ? 0 : 1);
  if (found.entries.size === 0) catalog.bases.delete(base);
  else catalog.bases.set(base, found);
  markChanged(catalog, base, name);
}

function isRegression(after: Version | null, before: Version | null): boolean {
  return before !== null && (after === null || compareVersions(after, before) < 0);
}

/** Preserves the first-signed time when the same image is re-signed, and resets it when the image changes. */
function updateFirstSigned(
  catalog: Catalog,
  path: VPath,
  before: Version | null,
  after: Version | null,
): void {
  if (before !== null && before.image === after?.image) {
    const since = Math.min(
      sparseMetadataAt(catalog.sparse, path).firstSigned ?? before.timestamp,
      before.timestamp,
    );
    if (since < after.timestamp) updateSparseMetadata(catalog.sparse, path, { firstSigned: since });
    return;
  }
  if (catalog.sparse.has(path))
    updateSparseMetadata(catalog.sparse, path, { firstSigned: null, isHidden: false });
}

function adjustRefCount(catalog: Catalog, version: Version | null, delta: 1 | -1): void {
  if (version === null) return;
  const uses = (catalog.refCounts.get(version.image) ?? 0) + delta;
  if (uses > 0) catalog.refCounts.set(version.image, uses);
  else catalog.refCounts.delete(version.image);
}

function markChanged(catalog: Catalog, base: VPath, name: string): void {
  catalog.revision += 1;
  const found = catalog.bases.get(base);
  if (found !== undefined) found.revision = catalog.revision;
  found?.encoded?.changed.add(name);
  catalog.dirty.add(base);
}

function baseOf(path: VPath): VPath {
  const base = parentOf(path);
  assert(base !== null, "an image's path has at least two components");
  return base;
}
