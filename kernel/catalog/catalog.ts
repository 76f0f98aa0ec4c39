/**
 * What this server has and what it is fetching, by base directory. `committed` is on disk and visible; `promised` is a
 * download whose state is written; the head of a path is its promise, else what is committed.
 *
 * An entry: nothing -> promise -> committed (commit) or back (abort); committed -> gone (remove). Each change makes its
 * base directory dirty and gives it a new revision, so that a digest computed meanwhile is known to be old.
 *
 * The promise is the head because 0.6.12 lists a running download in place of the committed version, and digests have to agree.
 */
import { assert } from "../assert.ts";
import { compareVPath, type ImageId, joinVPath, keyOf, nameOf, parentOf, type VPath } from "../ids.ts";
import { putRare, rareAt, type RareFacts } from "./rare.ts";
import { accepted, type Result, refused } from "../result.ts";
import { compareText } from "../text.ts";
import {
  compareVersions,
  stateOf,
  type Version,
  VERSION_SIGNATURES_MAX,
  type UploadMode,
} from "./version.ts";
import type { KeptListing } from "../wire/kept-listing.ts";
import { LISTING_BYTES_MAX, LISTING_ENTRIES_MAX } from "../wire/limits.ts";
import { type Listing, listedBytes } from "../wire/signed-state.ts";

/** A running download: where it is written aside, and how it becomes visible. */
export type Promised = Version & { readonly stage: string; readonly mode: UploadMode };
/** All that is known of a path, but for what few paths have: `rare.ts`. */
export type Entry = {
  readonly committed: Version | null;
  readonly promised: Promised | null;
  readonly work: Work;
};
/** The one work that runs at a path. `unsure`: a commit has failed, so either of two images may stand at the name. */
export type Work = "none" | "fetching" | "committing" | "unsure" | "removing";

/** Base directories: what one round of packets can name in an hour. */
export const BASES_MAX = 100_000;
/** Images of one base directory: as many as its listing can tell. */
export const BASE_ENTRIES_MAX = LISTING_ENTRIES_MAX;
/** Images of one server: the design target, about 400 bytes each. */
export const IMAGES_MAX = 1_000_000;

export type BaseDir = {
  readonly entries: Map<string, Entry>;
  revision: number;
  /** What its listing takes at most, whatever becomes of its downloads. */
  listedBytes: number;
  /** Of a long listing: its bytes as they were at a revision, and the names that have changed since. */
  encoded: { readonly kept: KeptListing; revision: number; readonly changed: Set<string> } | null;
};
export type Catalog = {
  readonly bases: Map<VPath, BaseDir>;
  readonly dirty: Set<VPath>;
  /** Base directories that offer less than they did, since `takeReceded`. */
  readonly receded: Set<VPath>;
  /** Of the last change anywhere, so that no base directory has the same one twice. */
  revision: number;
  /** Entries: what is here, and what is on its way to a new path. */
  images: number;
  /** Those of which something is here. */
  committed: number;
  promises: number;
  readonly rare: RareFacts;
  /** How many entries an image is committed or promised in. */
  readonly uses: Map<ImageId, number>;
};

/** Of a path that is not known. */
export const NOTHING: Entry = { committed: null, promised: null, work: "none" };

export function createCatalog(): Catalog {
  return {
    bases: new Map(),
    dirty: new Set(),
    receded: new Set(),
    revision: 0,
    images: 0,
    committed: 0,
    promises: 0,
    rare: new Map(),
    uses: new Map(),
  };
}

export function headOf(entry: Pick<Entry, "committed" | "promised">): Version | null {
  return entry.promised ?? entry.committed;
}

/** The image that stands at its name, whatever is on its way there; null where that is not certain. */
export function readable({ committed, work }: Entry): ImageId | null {
  return work === "committing" || work === "unsure" ? null : (committed?.image ?? null);
}

/** The image that others may count on: nothing is about to take its place, and it is not on its way out. */
export function offered({ committed, promised, work }: Entry): ImageId | null {
  return promised !== null || work === "removing" ? null : (committed?.image ?? null);
}

/** The image that is here, and with which nothing happens. */
export function resting(catalog: Catalog, path: VPath): ImageId | null {
  const { committed, promised, work } = getEntry(catalog, path);
  const isFree = promised === null && work === "none" && !rareAt(catalog.rare, path).isMissing;
  return isFree ? (committed?.image ?? null) : null;
}

/** The entry of a path; of an unknown path, one with nothing in it. Others may name a path that can have no image. */
export function getEntry(catalog: Catalog, path: VPath): Entry {
  const base = parentOf(path);
  return (base === null ? undefined : catalog.bases.get(base)?.entries.get(nameOf(path))) ?? NOTHING;
}

/**
 * Sets what is on disk: found at the start, or with a better list of signatures.
 *
 * Refuses: `catalog_full`. The catalog is then as it was.
 */
export function putCommitted(
  catalog: Catalog,
  path: VPath,
  committed: Version,
): Result<Entry, "catalog_full"> {
  return put(catalog, path, { ...getEntry(catalog, path), committed });
}

/**
 * Sets the running download of a path, in place of one that it supersedes.
 *
 * Refuses: `catalog_full`. The catalog is then as it was.
 */
export function putPromise(catalog: Catalog, path: VPath, promised: Promised): Result<Entry, "catalog_full"> {
  return put(catalog, path, { ...getEntry(catalog, path), promised });
}

/** The download of this stage is visible now. False, and no change, when another one has taken its place. */
export function commitPromise(catalog: Catalog, path: VPath, stage: string): boolean {
  const { promised } = getEntry(catalog, path);
  if (promised === null || promised.stage !== stage) return false;
  const { stage: _, mode: __, ...committed } = promised;
  const { published } = rareAt(catalog.rare, path);
  // From here on what is committed says as much.
  if (published !== null && compareVersions(promised, published) >= 0)
    putRare(catalog.rare, path, { published: null });
  store(catalog, path, { committed, promised: null, work: "none" });
  return true;
}

/** The download of this stage is given up. False, and no change, when another one has taken its place. */
export function abortPromise(catalog: Catalog, path: VPath, stage: string): boolean {
  const entry = getEntry(catalog, path);
  if (entry.promised === null || entry.promised.stage !== stage) return false;
  store(catalog, path, { committed: entry.committed, promised: null, work: "none" });
  return true;
}

/** The committed version is deleted. False, and no change, when it is not this one any more. */
export function removeCommitted(catalog: Catalog, path: VPath, version: Version): boolean {
  const entry = getEntry(catalog, path);
  if (entry.committed === null || compareVersions(entry.committed, version) !== 0) return false;
  store(catalog, path, { ...entry, committed: null });
  return true;
}

/** Forgets everything of a directory: what is on the disk stays there. True when there was something. */
export function forgetKey(catalog: Catalog, key: string): boolean {
  let some = false;
  for (const base of basesOf(catalog)) {
    if (keyOf(base) !== key) continue;
    some = true;
    for (const [name] of entriesOf(catalog, base)) {
      const path = joinVPath(base, name);
      assert(path !== null, "an entry has a name");
      store(catalog, path, NOTHING);
    }
  }
  for (const path of catalog.rare.keys()) if (keyOf(path) === key) catalog.rare.delete(path);
  // Digests of a directory that is not served are not compared.
  for (const base of catalog.receded) if (keyOf(base) === key) catalog.receded.delete(base);
  return some;
}

/** Another work runs at a path now. Nothing is known of a path without an image or a promise. */
export function setWork(catalog: Catalog, path: VPath, work: Work): void {
  const entries = catalog.bases.get(baseOf(path))?.entries;
  const entry = entries?.get(nameOf(path));
  if (entry !== undefined && entry.work !== work) entries?.set(nameOf(path), { ...entry, work });
}

/** The committed image was signed before its version was, at `since`: milliseconds since 1970. */
export function putSince(catalog: Catalog, path: VPath, since: number): void {
  if (since < sinceOf(catalog, path)) putRare(catalog.rare, path, { firstSigned: since });
}

/** When the committed image was signed first, as far as is known here; infinite when there is none. */
export function sinceOf(catalog: Catalog, path: VPath): number {
  const { committed } = getEntry(catalog, path);
  return rareAt(catalog.rare, path).firstSigned ?? committed?.timestamp ?? Infinity;
}

/** From now on a committed image is part of its base directory's listing, or is not. */
export function setHidden(catalog: Catalog, path: VPath, isHidden: boolean): void {
  if (rareAt(catalog.rare, path).isHidden === isHidden || getEntry(catalog, path).committed === null) return;
  putRare(catalog.rare, path, { isHidden });
  touch(catalog, baseOf(path), nameOf(path));
}

/** A missing image is here again, or given up. False when there was none. */
export function endMissing(catalog: Catalog, path: VPath): boolean {
  if (!rareAt(catalog.rare, path).isMissing) return false;
  putRare(catalog.rare, path, { isMissing: false });
  return true;
}

/** Heads of a base directory, sorted by name: what its digest is computed of. */
export function listingOf(catalog: Catalog, base: VPath): Listing {
  const out: (readonly [name: string, state: ReturnType<typeof stateOf>])[] = [];
  for (const [name, entry] of catalog.bases.get(base)?.entries ?? []) {
    const head = listedHead(catalog, base, name, entry);
    if (head !== null) out.push([name, stateOf(head)]);
  }
  return out.toSorted((a, b) => compareText(a[0], b[0]));
}

/** The version that the listing has of an entry. */
export function listedHead(catalog: Catalog, base: VPath, name: string, entry: Entry): Version | null {
  return entry.promised === null && isHidden(catalog, base, name) ? null : headOf(entry);
}

/**
 * So many entries of a base directory that were signed last, the newest first, then by name. It sorts only these.
 *
 * @param versionOf  null: the entry does not count
 */
export function newestIn(
  catalog: Catalog,
  base: VPath,
  count: number,
  versionOf: (entry: Entry, name: string) => Version | null,
): readonly (readonly [name: string, version: Version])[] {
  type Found = readonly [name: string, version: Version];
  const first = (all: Found[]): Found[] =>
    all.toSorted((a, b) => b[1].timestamp - a[1].timestamp || (a[0] < b[0] ? -1 : 1)).slice(0, count);
  const entries = catalog.bases.get(base)?.entries ?? new Map<string, Entry>();
  let found: Found[] = [];
  let least = 0;
  entries.forEach((entry, name) => {
    const version = versionOf(entry, name);
    if (version === null || version.timestamp < least) return;
    if (found.push([name, version]) < count + SORTED_AT_ONCE) return;
    found = first(found);
    least = found.at(-1)?.[1].timestamp ?? Infinity;
  });
  return first(found);
}
const SORTED_AT_ONCE = 256;

function isHidden(catalog: Catalog, base: VPath, name: string): boolean {
  if (catalog.rare.size === 0) return false;
  const path = joinVPath(base, name);
  return path !== null && rareAt(catalog.rare, path).isHidden;
}

/** Paths and entries of a base directory, sorted by name. */
export function entriesOf(catalog: Catalog, base: VPath): readonly (readonly [name: string, entry: Entry])[] {
  return [...(catalog.bases.get(base)?.entries ?? [])].toSorted((a, b) => compareText(a[0], b[0]));
}

/** Base directories with at least one entry, sorted. */
export function basesOf(catalog: Catalog): readonly VPath[] {
  return [...catalog.bases.keys()].toSorted(compareVPath);
}

/** Changes with every change in the base directory; 0 when nothing is there. */
export function revisionOf(catalog: Catalog, base: VPath): number {
  return catalog.bases.get(base)?.revision ?? 0;
}

/** Base directories changed since the last call, sorted; also those that are empty now. */
export function takeDirty(catalog: Catalog): readonly VPath[] {
  if (catalog.dirty.size === 0) return [];
  const out = [...catalog.dirty].toSorted(compareVPath);
  catalog.dirty.clear();
  return out;
}

/** Whether something was given up, lost or removed in this base directory since the last call: its older digests say more. */
export function takeReceded(catalog: Catalog, base: VPath): boolean {
  return catalog.receded.delete(base);
}

/**
 * Whether a path could be put here with so many signatures, and `more` other new ones before it, which are on their way to
 * the disk. A replacement always has room, unless it has more signatures than what is there.
 */
export function roomFor(
  catalog: Catalog,
  path: VPath,
  signatures: number,
  more: number,
): Result<true, "catalog_full"> {
  const base = baseOf(path);
  const found = catalog.bases.get(base);
  const grows =
    listedBytes(nameOf(path), signatures) - bytesOf(nameOf(path), found?.entries.get(nameOf(path)));
  if (grows > 0 && (found?.listedBytes ?? 0) + grows + more * ENTRY_BYTES_MAX > LISTING_BYTES_MAX)
    return refused("catalog_full", base);
  if (found === undefined && catalog.bases.size + more >= BASES_MAX)
    return refused("catalog_full", "base directories");
  if (found?.entries.has(nameOf(path)) !== true) {
    if (catalog.images + more >= IMAGES_MAX) return refused("catalog_full", "images");
    if ((found?.entries.size ?? 0) + more >= BASE_ENTRIES_MAX) return refused("catalog_full", base);
  }
  return accepted(true);
}

/** Of an image that is still arriving: its real size is not counted yet. */
const ENTRY_BYTES_MAX = listedBytes("n".repeat(255), VERSION_SIGNATURES_MAX);

/** Of an entry in the listing, whichever of its two versions is there. */
function bytesOf(name: string, entry: Entry = NOTHING): number {
  const count = signaturesOf(entry);
  return count === null ? 0 : listedBytes(name, count);
}

function signaturesOf({ committed, promised }: Entry): number | null {
  if (committed === null && promised === null) return null;
  return Math.max(committed?.signatures.length ?? 0, promised?.signatures.length ?? 0);
}

/** What is on the disk already has its place, as long as its path is known. */
function put(catalog: Catalog, path: VPath, entry: Entry): Result<Entry, "catalog_full"> {
  const isNew = catalog.bases.get(baseOf(path))?.entries.has(nameOf(path)) !== true;
  const room = isNew ? roomFor(catalog, path, signaturesOf(entry) ?? 0, 0) : accepted(true);
  if (!room.ok) return room;
  store(catalog, path, entry);
  return accepted(entry);
}

function store(catalog: Catalog, path: VPath, entry: Entry): void {
  const base = baseOf(path);
  const name = nameOf(path);
  assert(joinVPath(base, name) === path, "an image's path is its base directory and its name");
  const found = catalog.bases.get(base) ?? {
    entries: new Map<string, Entry>(),
    revision: 0,
    listedBytes: 0,
    encoded: null,
  };
  const before = found.entries.get(name);
  if (!rareAt(catalog.rare, path).isHidden && isLess(headOf(entry), headOf(before ?? NOTHING)))
    catalog.receded.add(base);
  keepSince(catalog, path, before?.committed ?? null, entry.committed);
  for (const version of [entry.committed, entry.promised]) use(catalog, version, 1);
  for (const version of [before?.committed, before?.promised]) use(catalog, version ?? null, -1);
  const gone = entry.committed === null && entry.promised === null;
  found.listedBytes += bytesOf(name, entry) - bytesOf(name, before);
  if (gone) found.entries.delete(name);
  else found.entries.set(name, entry);
  catalog.images += (gone ? 0 : 1) - (before === undefined ? 0 : 1);
  catalog.committed += (entry.committed === null ? 0 : 1) - ((before?.committed ?? null) === null ? 0 : 1);
  catalog.promises += (entry.promised === null ? 0 : 1) - ((before?.promised ?? null) === null ? 0 : 1);
  if (found.entries.size === 0) catalog.bases.delete(base);
  else catalog.bases.set(base, found);
  touch(catalog, base, name);
}

function isLess(after: Version | null, before: Version | null): boolean {
  return before !== null && (after === null || compareVersions(after, before) < 0);
}

/** Signing an image again makes it no younger; another image at the same path has an age of its own. */
function keepSince(catalog: Catalog, path: VPath, before: Version | null, after: Version | null): void {
  if (before !== null && before.image === after?.image) {
    const since = Math.min(rareAt(catalog.rare, path).firstSigned ?? before.timestamp, before.timestamp);
    if (since < after.timestamp) putRare(catalog.rare, path, { firstSigned: since });
    return;
  }
  if (catalog.rare.has(path)) putRare(catalog.rare, path, { firstSigned: null, isHidden: false });
}

function use(catalog: Catalog, version: Version | null, more: 1 | -1): void {
  if (version === null) return;
  const uses = (catalog.uses.get(version.image) ?? 0) + more;
  if (uses > 0) catalog.uses.set(version.image, uses);
  else catalog.uses.delete(version.image);
}

function touch(catalog: Catalog, base: VPath, name: string): void {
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
