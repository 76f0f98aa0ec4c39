/**
 * Caches listings, so that their cost depends on how much has changed rather than on their size.
 *
 * Building a long listing takes about a thousand times longer than requesting it. This module therefore updates the
 * encoded bytes for digests incrementally, builds partial listings without sorting the whole directory, and keeps
 * recently requested listings in an LRU cache.
 */
import {
  BASE_ENTRIES_MAX,
  type Catalog,
  advertisedHeadAt,
  listedHead,
  listingOf,
  newestEntriesIn,
  EMPTY_CATALOG_ENTRY,
  revisionOf,
} from "./catalog.ts";
import { joinVPath, type VPath } from "../core/model/ids.ts";
import { compareText } from "../core/base/text.ts";
import {
  incrementalListingBytes,
  createIncrementalListing,
  updateListingEntry,
} from "../core/wire/messages/incremental-listing.ts";
import type { ListingPart } from "../core/wire/messages/message-types.ts";
import type { Listing, SignedState } from "../core/wire/signed-state.ts";
import { encodeListing } from "../core/wire/files/state-file.ts";
import { stateOf } from "./version.ts";

/** Maximum total number of entries in all cached listings: enough for one listing of maximum size. */
const CACHED_ENTRIES_MAX = BASE_ENTRIES_MAX;

/** Maximum number of entries that we return when a peer requests only the newest entries of a listing. */
const NEWEST_MAX = 256;
/**
 * Re-encode the listing after more changes than this, because each in-place update moves half of its bytes on average.
 */
const CHANGES_MAX = 256;

/**
 * An encoded listing. `sameSince` is an earlier catalog revision at which the listing had the same bytes, or null if
 * none is known.
 */
export type ListingBytes = { readonly bytes: Uint8Array; readonly sameSince: number | null };

/**
 * Returns the same bytes as `encodeListing(listingOf(...))`. Long listings are cached and updated in place, so the
 * result is only valid until the next call.
 *
 * @param longListingEntries  minimum number of entries for a listing to be cached
 */
export function listingBytes(catalog: Catalog, base: VPath, longListingEntries: number): ListingBytes {
  const found = catalog.bases.get(base);
  if (found === undefined || (found.encoded === null && found.entries.size < longListingEntries))
    return { bytes: encodeListing(listingOf(catalog, base)), sameSince: null };
  const { encoded, revision } = found;
  if (encoded === null || encoded.changed.size > CHANGES_MAX) {
    found.encoded = {
      listing: createIncrementalListing(listingOf(catalog, base)),
      revision,
      changed: new Set(),
    };
    return { bytes: incrementalListingBytes(found.encoded.listing), sameSince: null };
  }
  let sameSince: number | null = encoded.revision;
  for (const name of encoded.changed)
    if (updateListingEntry(encoded.listing, name, listedState(catalog, base, name))) sameSince = null;
  encoded.changed.clear();
  encoded.revision = revision;
  return { bytes: incrementalListingBytes(encoded.listing), sameSince };
}

/**
 * Returns a partial listing, sorted by name: either one named entry or the newest entries.
 *
 * A named entry is returned even if it is hidden. Only readers request one, and they need the signatures of an image for
 * as long as we serve it.
 */
export function partOfListing(catalog: Catalog, base: VPath, part: ListingPart): Listing {
  if ("name" in part) {
    const path = joinVPath(base, part.name);
    const head = path === null ? null : advertisedHeadAt(catalog, path);
    return head === null ? [] : [[part.name, stateOf(head)]];
  }
  const count = Math.min(part.newest, NEWEST_MAX);
  return newestEntriesIn(catalog, base, count, (entry, name) => listedHead(catalog, base, name, entry))
    .map(([name, version]) => [name, stateOf(version)] as const)
    .toSorted((a, b) => compareText(a[0], b[0]));
}

function listedState(catalog: Catalog, base: VPath, name: string): SignedState | null {
  const head = listedHead(
    catalog,
    base,
    name,
    catalog.bases.get(base)?.entries.get(name) ?? EMPTY_CATALOG_ENTRY,
  );
  return head === null ? null : stateOf(head);
}

export type ListingCache = {
  readonly listings: Map<VPath, { readonly revision: number; readonly listing: Listing }>;
  entries: number;
  readonly entriesMax: number;
};

export function createListingCache(entriesMax = CACHED_ENTRIES_MAX): ListingCache {
  return { listings: new Map(), entries: 0, entriesMax };
}

/** Returns the current listing of `base`, from the cache if the directory has not changed. */
export function cachedListing(cache: ListingCache, catalog: Catalog, base: VPath): Listing {
  const revision = revisionOf(catalog, base);
  const cached = cache.listings.get(base);
  drop(cache, base);
  const listing = cached?.revision === revision ? cached.listing : listingOf(catalog, base);
  if (listing.length === 0) return listing;
  cache.listings.set(base, { revision, listing });
  cache.entries += listing.length;
  for (const oldest of cache.listings.keys()) {
    if (cache.entries <= cache.entriesMax || oldest === base) break;
    drop(cache, oldest);
  }
  return listing;
}

function drop(cache: ListingCache, base: VPath): void {
  const cached = cache.listings.get(base);
  if (cached === undefined) return;
  cache.listings.delete(base);
  cache.entries -= cached.listing.length;
}
