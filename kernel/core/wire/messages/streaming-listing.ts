/**
 * A fast, streaming decoder for listing responses in the canonical form that servers send.
 *
 * A listing of 100,000 images has a million CBOR items, on which the generic decoder would spend seconds and unbounded
 * memory, and any server can send one. A response in any other form falls back to the generic decoder, which either
 * returns the same listing or rejects it under its item limit.
 *
 *   84 02 6a "GetBaseDir" ID a3 "config_hash" 58 20 HASH "keep_list_hash" 58 20 HASH ... "dirs" | MAP
 *                                         head                                                 | listing
 */
import { parseVPath } from "../../model/ids.ts";
import { compareText, concatChunks, copyOfBytes, toHex, utf8Decode, utf8Encode } from "../../base/text.ts";
import { validateCbor } from "../cbor/validator.ts";
import { CBOR_ITEMS_MAX, ENTRIES_MAX, LISTING_ENTRIES_MAX, TIMESTAMP_MAX } from "../limits.ts";
import type { Listing, Signature, SignedState } from "../signed-state.ts";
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
} from "../files/state-file.ts";

/**
 * A decoded listing. `head` is a copy of the response in which the listing is empty, so that the generic CBOR decoder
 * can parse the other fields.
 */
export type StreamedListing = { readonly head: Uint8Array; readonly listing: Listing };

type ByteCursor = { readonly bytes: Uint8Array; at: number };

const START = Uint8Array.of(0x84, 0x02, 0x6a, ...utf8Encode("GetBaseDir"));
const DIRS = Uint8Array.of(0x64, ...utf8Encode("dirs"));
const HASHES_BYTES = 1 + "_config_hash".length + "_keep_list_hash".length + 2 * 34;
/** The fields of negotiated features, which precede the listing. */
const EXTRA_FIELDS_MAX = 4;
const PAIR = 0x82;
const SIGNATURE_BYTES = 64;

/** Decodes a listing response. Returns null if the frame is not one, or is not in canonical form. */
export function readStreamedListing(bytes: Uint8Array): StreamedListing | null {
  const cursor: ByteCursor = { bytes, at: 0 };
  if (!skip(cursor, START) || readHead(cursor, UNSIGNED) === null) return null;
  cursor.at += HASHES_BYTES;
  for (let items = 0; !skip(cursor, DIRS); items += 2)
    if (items >= 2 * EXTRA_FIELDS_MAX || !skipItem(cursor) || !skipItem(cursor)) return null;
  const head = concatChunks([bytes.subarray(0, cursor.at), Uint8Array.of(MAP)]);
  const count = readHead(cursor, MAP);
  if (count === null || count > LISTING_ENTRIES_MAX) return null;
  const listing: (readonly [string, SignedState])[] = [];
  let previousName = "";
  for (let each = 0; each < count; each++) {
    const name = readName(cursor);
    const state = name === null ? null : readState(cursor);
    // Require strictly ascending names, which also rules out duplicates.
    if (name === null || state === null || compareText(previousName, name) >= 0) return null;
    listing.push([name, state]);
    previousName = name;
  }
  return cursor.at === bytes.length ? { head, listing } : null;
}

/**
 * Returns the request ID of a listing response, even if the rest of the frame is invalid. Returns null for other
 * frames.
 */
export function listingRequestIdOf(bytes: Uint8Array): number | null {
  const cursor: ByteCursor = { bytes, at: 0 };
  return skip(cursor, START) ? readHead(cursor, UNSIGNED) : null;
}

function skipItem(cursor: ByteCursor): boolean {
  const item = validateCbor(cursor.bytes.subarray(cursor.at), "ignore", CBOR_ITEMS_MAX);
  if (item.ok) cursor.at += item.value.end;
  return item.ok;
}

function readName(cursor: ByteCursor): string | null {
  const length = readHead(cursor, TEXT);
  const bytes = length === null ? null : take(cursor, length);
  const name = bytes === null ? null : utf8Decode(bytes);
  return name === null || name.includes("/") || parseVPath(`/${name}`) === null ? null : name;
}

function readState(cursor: ByteCursor): SignedState | null {
  const image = skip(cursor, STATE_HEAD) ? take(cursor, IMAGE_BYTES) : null;
  const count = image !== null && skip(cursor, SIGNATURES_KEY) ? readHead(cursor, ARRAY) : null;
  if (image === null || count === null || count < 1 || count > ENTRIES_MAX) return null;
  const signatures: Signature[] = [];
  for (let each = 0; each < count; each++) {
    const timestamp = cursor.bytes[cursor.at++] === PAIR ? readHead(cursor, UNSIGNED) : null;
    const isEd25519 = skip(cursor, SIGNATURE_HEAD) && readHead(cursor, BYTES) === SIGNATURE_BYTES;
    const bytes = isEd25519 ? take(cursor, SIGNATURE_BYTES) : null;
    if (timestamp === null || bytes === null) return null;
    signatures.push({ timestamp, bytes: copyOfBytes(bytes) });
  }
  return { image: toHex(image) as SignedState["image"], signatures };
}

function skip(cursor: ByteCursor, expected: Uint8Array): boolean {
  for (let at = 0; at < expected.length; at++)
    if (cursor.bytes[cursor.at + at] !== expected[at]) return false;
  cursor.at += expected.length;
  return true;
}

function take(cursor: ByteCursor, length: number): Uint8Array | null {
  const end = cursor.at + length;
  if (end > cursor.bytes.length) return null;
  const part = cursor.bytes.subarray(cursor.at, end);
  cursor.at = end;
  return part;
}

/**
 * Reads the argument of a CBOR header (RFC 8949, section 3). Returns null if it is truncated, indefinite or above 2^53
 * - 1.
 */
function readHead(cursor: ByteCursor, major: number): number | null {
  const info = (cursor.bytes[cursor.at++] ?? 0xff) - major;
  if (info < 0 || info > 27) return null;
  if (info < 24) return info;
  const argument = take(cursor, 1 << (info - 24));
  if (argument === null) return null;
  let value = 0;
  for (const byte of argument) value = value * 256 + byte;
  return value <= TIMESTAMP_MAX ? value : null;
}
