/**
 * A fast, streaming decoder for listing responses in the canonical form that servers send.
 *
 * A listing of 100,000 images has a million CBOR items, on which the generic decoder would spend seconds and unbounded
 * memory, and any server can send one. A response in any other form falls back to the generic decoder, which either
 * returns the same listing or rejects it under its item limit.
 *
 *   84 02 6a "GetBaseDir" ID a3 "config_hash" 58 20 HASH "keep_list_hash" 58 20 HASH "dirs" | MAP
 *                                         head                                             | listing
 */
import { parseVPath } from "../ids.ts";
import { compareText, ownBytes, toHex, utf8Decode, utf8Encode } from "../text.ts";
import { ENTRIES_MAX, LISTING_ENTRIES_MAX, TIMESTAMP_MAX } from "./limits.ts";
import type { Listing, Signature, SignedState } from "./signed-state.ts";
import {
  ARRAY,
  BYTES,
  IMAGE_BYTES,
  MAP,
  SIGNATURES_KEY,
  SIGNATURE_HEAD,
  STATE_HEAD,
  TEXT,
  UNSIGNED,
} from "./state-file.ts";

/** A decoded listing. `head` is the same response with an empty listing, for the generic decoder to parse. */
export type PlainListing = { readonly head: Uint8Array; readonly listing: Listing };

type Walk = { readonly bytes: Uint8Array; at: number };

const START = Uint8Array.of(0x84, 0x02, 0x6a, ...utf8Encode("GetBaseDir"));
const DIRS = Uint8Array.of(0x64, ...utf8Encode("dirs"));
const HASHES_BYTES = 1 + "_config_hash".length + "_keep_list_hash".length + 2 * 34;
const PAIR = 0x82;
const SIGNATURE_BYTES = 64;

/** Decodes a listing response. Returns null if the frame is not one, or is not in canonical form. */
export function readPlainListing(bytes: Uint8Array): PlainListing | null {
  const walk: Walk = { bytes, at: 0 };
  if (!skip(walk, START) || readHead(walk, UNSIGNED) === null) return null;
  walk.at += HASHES_BYTES;
  if (!skip(walk, DIRS)) return null;
  const head = Uint8Array.of(...bytes.subarray(0, walk.at), MAP);
  const count = readHead(walk, MAP);
  if (count === null || count > LISTING_ENTRIES_MAX) return null;
  const listing: (readonly [string, SignedState])[] = [];
  let before = "";
  for (let each = 0; each < count; each++) {
    const name = readName(walk);
    const state = name === null ? null : readState(walk);
    // Require strictly ascending names, which also rules out duplicates.
    if (name === null || state === null || compareText(before, name) >= 0) return null;
    listing.push([name, state]);
    before = name;
  }
  return walk.at === bytes.length ? { head, listing } : null;
}

/**
 * Returns the request ID of a listing response, even if the rest of the frame is invalid. Returns null for other
 * frames.
 */
export function listingAsked(bytes: Uint8Array): number | null {
  const walk: Walk = { bytes, at: 0 };
  return skip(walk, START) ? readHead(walk, UNSIGNED) : null;
}

function readName(walk: Walk): string | null {
  const length = readHead(walk, TEXT);
  const bytes = length === null ? null : take(walk, length);
  const name = bytes === null ? null : utf8Decode(bytes);
  return name === null || name.includes("/") || parseVPath(`/${name}`) === null ? null : name;
}

function readState(walk: Walk): SignedState | null {
  const image = skip(walk, STATE_HEAD) ? take(walk, IMAGE_BYTES) : null;
  const count = image !== null && skip(walk, SIGNATURES_KEY) ? readHead(walk, ARRAY) : null;
  if (image === null || count === null || count < 1 || count > ENTRIES_MAX) return null;
  const signatures: Signature[] = [];
  for (let each = 0; each < count; each++) {
    const timestamp = walk.bytes[walk.at++] === PAIR ? readHead(walk, UNSIGNED) : null;
    const isOurs = skip(walk, SIGNATURE_HEAD) && readHead(walk, BYTES) === SIGNATURE_BYTES;
    const bytes = isOurs ? take(walk, SIGNATURE_BYTES) : null;
    if (timestamp === null || bytes === null) return null;
    signatures.push({ timestamp, bytes: ownBytes(bytes) });
  }
  return { image: toHex(image) as SignedState["image"], signatures };
}

function skip(walk: Walk, expected: Uint8Array): boolean {
  for (let at = 0; at < expected.length; at++) if (walk.bytes[walk.at + at] !== expected[at]) return false;
  walk.at += expected.length;
  return true;
}

function take(walk: Walk, length: number): Uint8Array | null {
  const end = walk.at + length;
  if (end > walk.bytes.length) return null;
  const part = walk.bytes.subarray(walk.at, end);
  walk.at = end;
  return part;
}

/**
 * Reads the argument of a CBOR header (RFC 8949, section 3). Returns null if it is truncated, indefinite or above 2^53
 * - 1.
 */
function readHead(walk: Walk, major: number): number | null {
  const info = (walk.bytes[walk.at++] ?? 0xff) - major;
  if (info < 0 || info > 27) return null;
  if (info < 24) return info;
  const argument = take(walk, 1 << (info - 24));
  if (argument === null) return null;
  let value = 0;
  for (const byte of argument) value = value * 256 + byte;
  return value <= TIMESTAMP_MAX ? value : null;
}
