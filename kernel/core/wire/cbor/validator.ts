/**
 * Validates the structure of untrusted CBOR in one allocation-free pass, before it reaches the decoder.
 *
 * It rejects anything that could cost the decoder excessive time or memory, or produce unexpected types: tags, big
 * numbers, floats, deep nesting, and lengths that exceed the input. It accepts everything that ciruela 0.6.12 sends or
 * tolerates: any field order, byte string keys, non-minimal integers and indefinite lengths.
 *
 * Source: RFC 8949.
 */
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { CBOR_DEPTH_MAX } from "../limits.ts";

export type CborError =
  | "cbor_malformed" // an invalid header, or a type that no message uses
  | "cbor_truncated" // a declared length exceeds the remaining input
  | "cbor_too_deep"
  | "cbor_too_many_items"
  // Invalid UTF-8. A string that starts with a byte order mark also gets this error, because cbor-x would strip the
  // mark from a long string and so change a name.
  | "cbor_bad_utf8"
  | "cbor_duplicate_key"
  | "cbor_trailing";

const MAJOR_UNSIGNED = 0;
const MAJOR_BYTES = 2;
const MAJOR_TEXT = 3;
const MAJOR_ARRAY = 4;
const MAJOR_MAP = 5;
const MAJOR_SIMPLE = 7;
const BREAK = 0xff;
const INDEFINITE = 31;

export type ValidatedCbor = {
  /** The offset at which the first top-level item ends. */
  readonly end: number;
  /**
   * Total number of entries in all maps of the input. If the decoded maps have fewer entries, the input had duplicate
   * keys.
   */
  readonly mapEntries: number;
  /** True if the input has indefinite-length strings, which cbor-x cannot decode. */
  readonly hasIndefiniteStrings: boolean;
};

/** Validates CBOR and returns the first error found. Runs in linear time and does not allocate. */
export function validateCbor(
  bytes: Uint8Array,
  trailing: "refuse" | "ignore",
  itemsMax: number,
): Result<ValidatedCbor, CborError> {
  const cursor: CborCursor = {
    bytes,
    at: 0,
    itemsLeft: itemsMax,
    mapEntries: 0,
    hasIndefiniteStrings: false,
  };
  const error = skipItem(cursor, CBOR_DEPTH_MAX);
  if (error !== null) return errorResult(error, `at byte ${cursor.at}`);
  if (cursor.at !== bytes.length && trailing === "refuse")
    return errorResult("cbor_trailing", `at byte ${cursor.at}`);
  return okResult({
    end: cursor.at,
    mapEntries: cursor.mapEntries,
    hasIndefiniteStrings: cursor.hasIndefiniteStrings,
  });
}

type CborCursor = {
  readonly bytes: Uint8Array;
  at: number;
  itemsLeft: number;
  mapEntries: number;
  hasIndefiniteStrings: boolean;
};

/** Validates and skips one item. `depth` limits the recursion, whatever the input. */
function skipItem(cursor: CborCursor, depth: number): CborError | null {
  const { bytes } = cursor;
  if (depth === 0) return "cbor_too_deep";
  if (--cursor.itemsLeft < 0) return "cbor_too_many_items";
  const head = bytes[cursor.at];
  if (head === undefined) return "cbor_truncated";
  const major = head >> 5;
  const info = head & 31;
  if (major === MAJOR_SIMPLE) {
    cursor.at += 1;
    // The only simple values allowed are false, true and null.
    return head === 0xf4 || head === 0xf5 || head === 0xf6 ? null : "cbor_malformed";
  }
  if (
    major !== MAJOR_UNSIGNED &&
    major !== MAJOR_BYTES &&
    major !== MAJOR_TEXT &&
    major !== MAJOR_ARRAY &&
    major !== MAJOR_MAP
  ) {
    return "cbor_malformed"; // negative integers and tags are not allowed
  }
  if (info === INDEFINITE)
    return major === MAJOR_UNSIGNED ? "cbor_malformed" : skipIndefinite(cursor, major, depth);
  const length = readArgument(cursor, info);
  if (length === null) return info > 27 ? "cbor_malformed" : "cbor_truncated";
  if (major === MAJOR_UNSIGNED) return null;
  const left = bytes.length - cursor.at;
  if (major === MAJOR_BYTES || major === MAJOR_TEXT) {
    if (length > left) return "cbor_truncated";
    const start = cursor.at;
    cursor.at += length;
    if (major !== MAJOR_TEXT) return null;
    return startsWithBom(bytes, start, cursor.at) || !isUtf8(bytes, start, cursor.at)
      ? "cbor_bad_utf8"
      : null;
  }
  // Every item takes at least one byte, so reject an impossible count before iterating over it.
  if (length > left || (major === MAJOR_MAP && length * 2 > left)) return "cbor_truncated";
  if (major === MAJOR_MAP) cursor.mapEntries += length;
  for (let each = major === MAJOR_MAP ? length * 2 : length; each > 0; each--) {
    const error = skipItem(cursor, depth - 1);
    if (error !== null) return error;
  }
  return null;
}

function skipIndefinite(cursor: CborCursor, major: number, depth: number): CborError | null {
  cursor.at += 1;
  const string = major === MAJOR_BYTES || major === MAJOR_TEXT;
  cursor.hasIndefiniteStrings ||= string;
  for (let count = 0; ; count++) {
    const head = cursor.bytes[cursor.at];
    if (head === undefined) return "cbor_truncated";
    if (head === BREAK) {
      cursor.at += 1;
      if (major === MAJOR_MAP) cursor.mapEntries += count >> 1;
      return major === MAJOR_MAP && count % 2 === 1 ? "cbor_malformed" : null;
    }
    if (string && (head >> 5 !== major || (head & 31) === INDEFINITE)) return "cbor_malformed";
    const error = skipItem(cursor, depth - 1);
    if (error !== null) return error;
  }
}

/** Consumes an item's header and returns its argument, or null if the header is truncated or uses a reserved value. */
function readArgument(cursor: CborCursor, info: number): number | null {
  const { bytes } = cursor;
  if (info < 24) {
    cursor.at += 1;
    return info;
  }
  if (info > 27) return null;
  const size = 1 << (info - 24);
  if (cursor.at + 1 + size > bytes.length) return null;
  let value = 0;
  for (let byte = 1; byte <= size; byte++) value = value * 256 + (bytes[cursor.at + byte] ?? 0);
  cursor.at += 1 + size;
  // A 64-bit value above 2^53 loses precision here. That is harmless, because it is rejected later: by the caller if it
  // is a length, or by `readUnsigned` if it is a number.
  return value;
}

function startsWithBom(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > 2 && bytes[start] === 0xef && bytes[start + 1] === 0xbb && bytes[start + 2] === 0xbf;
}

/**
 * Returns true for well-formed UTF-8: no overlong encodings, surrogates or code points above U+10FFFF (RFC 3629,
 * section 4).
 */
function isUtf8(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end;) {
    const lead = bytes[at++] ?? 0;
    if (lead < 0x80) continue;
    const continuationBytes =
      lead >= 0xc2 && lead <= 0xdf
        ? 1
        : lead >= 0xe0 && lead <= 0xef
          ? 2
          : lead >= 0xf0 && lead <= 0xf4
            ? 3
            : 0;
    if (continuationBytes === 0 || at + continuationBytes > end) return false;
    const second = bytes[at] ?? 0;
    if (lead === 0xe0 && second < 0xa0) return false;
    if (lead === 0xed && second > 0x9f) return false;
    if (lead === 0xf0 && second < 0x90) return false;
    if (lead === 0xf4 && second > 0x8f) return false;
    for (const last = at + continuationBytes; at < last; at++)
      if (((bytes[at] ?? 0) & 0xc0) !== 0x80) return false;
  }
  return true;
}
