/**
 * Listings at a cost that follows their changes: the bytes for a digest, a part for a question, and the whole ones that peers requested
 * last. Making a long listing takes a thousand times longer than requesting it, so a repeated request gets the same one while nothing
 * changes; the least recently used is dropped first.
 */
import {
  BASE_ENTRIES_MAX,
  type Catalog,
  listedHead,
  listingOf,
  newestIn,
  NOTHING,
  revisionOf,
} from "./catalog.ts";
import type { VPath } from "../ids.ts";
import { compareText } from "../text.ts";
import { bytesOfKept, keepListing, putListed } from "../wire/kept-listing.ts";
import type { ListingPart } from "../wire/message.ts";
import type { Listing, SignedState } from "../wire/signed-state.ts";
import { encodeListing } from "../wire/state-file.ts";
import { stateOf } from "./version.ts";

/** Of all cached listings: one of the longest. */
const CACHED_ENTRIES_MAX = BASE_ENTRIES_MAX;

/** Of an answer with the newest entries. */
const NEWEST_MAX = 256;
/** Each change moves half of the bytes: for more of them at once the listing is encoded anew. */
const CHANGES_MAX = 256;

/** `sameSince`: they were the same at this revision; null: they were others, or that is not known. */
export type ListingBytes = { readonly bytes: Uint8Array; readonly sameSince: number | null };

/**
 * What `encodeListing` makes of `listingOf`. The bytes of a long one are kept, and the next call changes them.
 *
 * @param longMin  entries of a long listing
 */
export function listingBytes(catalog: Catalog, base: VPath, longMin: number): ListingBytes {
  const found = catalog.bases.get(base);
  if (found === undefined || (found.encoded === null && found.entries.size < longMin))
    return { bytes: encodeListing(listingOf(catalog, base)), sameSince: null };
  const { encoded, revision } = found;
  if (encoded === null || encoded.changed.size > CHANGES_MAX) {
    found.encoded = { kept: keepListing(listingOf(catalog, base)), revision, changed: new Set() };
    return { bytes: bytesOfKept(found.encoded.kept), sameSince: null };
  }
  let sameSince: number | null = encoded.revision;
  for (const name of encoded.changed)
    if (putListed(encoded.kept, name, listedState(catalog, base, name))) sameSince = null;
  encoded.changed.clear();
  encoded.revision = revision;
  return { bytes: bytesOfKept(encoded.kept), sameSince };
}

/** Sorted by name. */
export function partOfListing(catalog: Catalog, base: VPath, part: ListingPart): Listing {
  if ("name" in part) {
    const state = listedState(catalog, base, part.name);
    return state === null ? [] : [[part.name, state]];
  }
  const count = Math.min(part.newest, NEWEST_MAX);
  return newestIn(catalog, base, count, (entry, name) => listedHead(catalog, base, name, entry))
    .map(([name, version]) => [name, stateOf(version)] as const)
    .toSorted((a, b) => compareText(a[0], b[0]));
}

function listedState(catalog: Catalog, base: VPath, name: string): SignedState | null {
  const head = listedHead(catalog, base, name, catalog.bases.get(base)?.entries.get(name) ?? NOTHING);
  return head === null ? null : stateOf(head);
}

export type ListingCache = {
  readonly held: Map<VPath, { readonly revision: number; readonly listing: Listing }>;
  entries: number;
  readonly entriesMax: number;
};

export function createListingCache(entriesMax = CACHED_ENTRIES_MAX): ListingCache {
  return { held: new Map(), entries: 0, entriesMax };
}

/** What `listingOf` says now. */
export function cachedListing(cache: ListingCache, catalog: Catalog, base: VPath): Listing {
  const revision = revisionOf(catalog, base);
  const known = cache.held.get(base);
  drop(cache, base);
  const listing = known?.revision === revision ? known.listing : listingOf(catalog, base);
  if (listing.length === 0) return listing;
  cache.held.set(base, { revision, listing });
  cache.entries += listing.length;
  for (const oldest of cache.held.keys()) {
    if (cache.entries <= cache.entriesMax || oldest === base) break;
    drop(cache, oldest);
  }
  return listing;
}

function drop(cache: ListingCache, base: VPath): void {
  const known = cache.held.get(base);
  if (known === undefined) return;
  cache.held.delete(base);
  cache.entries -= known.listing.length;
}
