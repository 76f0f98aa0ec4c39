/**
 * An encoded listing that can be updated one entry at a time, and always matches the output of `encodeListing`.
 *
 * The digest defined by ciruela 0.6.12 covers all these bytes, but hashing them is 30 times faster than encoding them
 * again.
 *
 *   | space for the header | entry | entry | ... | spare capacity |
 */
import { compareText, equalBytes } from "../../base/text.ts";
import type { Listing, SignedState } from "../signed-state.ts";
import { encodeListing, HEAD_BYTES_MAX, headOfListing } from "../files/state-file.ts";
import { partitionPoint } from "../../base/binary-search.ts";

export type IncrementalListing = {
  bytes: Uint8Array;
  /** The names of the entries, sorted. */
  readonly names: string[];
  /** The start offset of each entry, plus a final end offset. */
  readonly starts: number[];
};

/**
 * Extra space to allocate in the listing's buffer, as a fraction of its size, so that most insertions do not need a
 * larger buffer.
 */
const SPARE_CAPACITY_FRACTION = 1 / 8;

/** Encodes a listing for incremental updates. `listing` must be sorted by name. */
export function createIncrementalListing(listing: Listing): IncrementalListing {
  const starts: number[] = [];
  const encoded = encodeListing(listing, starts);
  const shift = HEAD_BYTES_MAX - headOfListing(listing.length).length;
  const bytes = allocateWithSpare(shift + encoded.length);
  bytes.set(encoded, shift);
  starts.push(encoded.length);
  return { bytes, names: listing.map(([name]) => name), starts: starts.map((start) => start + shift) };
}

/** Inserts or replaces an entry, or deletes it if `state` is null. Returns false if the bytes did not change. */
export function updateListingEntry(
  listing: IncrementalListing,
  name: string,
  state: SignedState | null,
): boolean {
  const { names, starts } = listing;
  const at = partitionPoint(0, names.length, (each) => compareText(names[each] ?? "", name) < 0);
  const exists = names[at] === name;
  const [from = 0, to = 0, end = 0] = [starts[at], starts[exists ? at + 1 : at], starts.at(-1)];
  const entry = state === null ? new Uint8Array() : encodeListing([[name, state]]).subarray(1);
  if (equalBytes(entry, listing.bytes.subarray(from, to))) return false;
  const growthBytes = entry.length - (to - from);
  if (end + growthBytes > listing.bytes.length) {
    const larger = allocateWithSpare(end + growthBytes);
    larger.set(listing.bytes);
    listing.bytes = larger;
  }
  listing.bytes.copyWithin(to + growthBytes, to, end);
  listing.bytes.set(entry, from);
  if (!exists) {
    names.splice(at, 0, name);
    starts.splice(at, 0, from);
  }
  for (let each = at + 1; each < starts.length; each++) starts[each] = (starts[each] ?? 0) + growthBytes;
  if (state === null) {
    names.splice(at, 1);
    starts.splice(at, 1);
  }
  return true;
}

/**
 * Returns the encoded listing without copying it. The next call to `updateListingEntry` modifies the returned bytes.
 */
export function incrementalListingBytes({ bytes, names, starts }: IncrementalListing): Uint8Array {
  const head = headOfListing(names.length);
  bytes.set(head, HEAD_BYTES_MAX - head.length);
  return bytes.subarray(HEAD_BYTES_MAX - head.length, starts.at(-1));
}

function allocateWithSpare(length: number): Uint8Array {
  return new Uint8Array(Math.ceil(length * (1 + SPARE_CAPACITY_FRACTION)));
}
