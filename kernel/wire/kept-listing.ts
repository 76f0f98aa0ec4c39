/**
 * The bytes of a long listing, as `encodeListing` writes them, changed entry by entry. The digest of 0.6.12 is of all these bytes, but
 * hashing them takes a thirtieth of the time that encoding them does.
 *
 *   | room for the head | entry | entry | ... | room to grow |
 */
import { compareText, equalBytes } from "../text.ts";
import type { Listing, SignedState } from "./signed-state.ts";
import { encodeListing, HEAD_BYTES_MAX, headOfListing } from "./state-file.ts";

export type KeptListing = {
  bytes: Uint8Array;
  /** Sorted. */
  readonly names: string[];
  /** The offset of each entry, and then that of the end. */
  readonly starts: number[];
};

/** Bytes grow by this part, so that few changes copy all of them. */
const ROOM_PART = 1 / 8;

/** @param listing  sorted by name */
export function keepListing(listing: Listing): KeptListing {
  const starts: number[] = [];
  const encoded = encodeListing(listing, starts);
  const shift = HEAD_BYTES_MAX - headOfListing(listing.length).length;
  const bytes = withRoom(shift + encoded.length);
  bytes.set(encoded, shift);
  starts.push(encoded.length);
  return { bytes, names: listing.map(([name]) => name), starts: starts.map((start) => start + shift) };
}

/** Puts an entry in, or takes it out with null. False when the bytes stay as they were. */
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

/** No copy: the next `putListed` changes them. */
export function bytesOfKept({ bytes, names, starts }: KeptListing): Uint8Array {
  const head = headOfListing(names.length);
  bytes.set(head, HEAD_BYTES_MAX - head.length);
  return bytes.subarray(HEAD_BYTES_MAX - head.length, starts.at(-1));
}

function withRoom(length: number): Uint8Array {
  return new Uint8Array(Math.ceil(length * (1 + ROOM_PART)));
}

/** Of the first name that is not smaller. */
function placeOf(names: readonly string[], name: string): number {
  let [low, high] = [0, names.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareText(names[middle] ?? "", name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
