/**
 * An encoded listing that can be updated one entry at a time, and always matches the output of `encodeListing`.
 *
 * The digest defined by ciruela 0.6.12 covers all these bytes, but hashing them is 30 times faster than encoding them
 * again.
 *
 *   | space for the header | entry | entry | ... | spare capacity |
 */
import { compareText, equalBytes } from "../text.ts";
import type { Listing, SignedState } from "./signed-state.ts";
import { encodeListing, HEAD_BYTES_MAX, headOfListing } from "./state-file.ts";

export type KeptListing = {
  bytes: Uint8Array;
  /** The names of the entries, sorted. */
  readonly names: string[];
  /** The start offset of each entry, plus a final end offset. */
  readonly starts: number[];
};

/** Fraction of spare capacity to allocate, so that most insertions do not need a larger buffer. */
const ROOM_PART = 1 / 8;

/** Encodes a listing for incremental updates. `listing` must be sorted by name. */
export function keepListing(listing: Listing): KeptListing {
  const starts: number[] = [];
  const encoded = encodeListing(listing, starts);
  const shift = HEAD_BYTES_MAX - headOfListing(listing.length).length;
  const bytes = withRoom(shift + encoded.length);
  bytes.set(encoded, shift);
  starts.push(encoded.length);
  return { bytes, names: listing.map(([name]) => name), starts: starts.map((start) => start + shift) };
}

/** Inserts or replaces an entry, or deletes it if `state` is null. Returns false if the bytes did not change. */
export function putListed(kept: KeptListing, name: string, state: SignedState | null): boolean {
  const { names, starts } = kept;
  const at = placeOf(names, name);
  const isThere = names[at] === name;
  const [from = 0, to = 0, end = 0] = [starts[at], starts[isThere ? at + 1 : at], starts.at(-1)];
  const entry = state === null ? new Uint8Array() : encodeListing([[name, state]]).subarray(1);
  if (equalBytes(entry, kept.bytes.subarray(from, to))) return false;
  const grows = entry.length - (to - from);
  if (end + grows > kept.bytes.length) {
    const larger = withRoom(end + grows);
    larger.set(kept.bytes);
    kept.bytes = larger;
  }
  kept.bytes.copyWithin(to + grows, to, end);
  kept.bytes.set(entry, from);
  if (!isThere) {
    names.splice(at, 0, name);
    starts.splice(at, 0, from);
  }
  for (let each = at + 1; each < starts.length; each++) starts[each] = (starts[each] ?? 0) + grows;
  if (state === null) {
    names.splice(at, 1);
    starts.splice(at, 1);
  }
  return true;
}

/** Returns the encoded listing as a view, which the next call to `putListed` modifies. */
export function bytesOfKept({ bytes, names, starts }: KeptListing): Uint8Array {
  const head = headOfListing(names.length);
  bytes.set(head, HEAD_BYTES_MAX - head.length);
  return bytes.subarray(HEAD_BYTES_MAX - head.length, starts.at(-1));
}

function withRoom(length: number): Uint8Array {
  return new Uint8Array(Math.ceil(length * (1 + ROOM_PART)));
}

/** Binary search: returns the position of the first name that does not sort before `name`. */
function placeOf(names: readonly string[], name: string): number {
  let [low, high] = [0, names.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareText(names[middle] ?? "", name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
