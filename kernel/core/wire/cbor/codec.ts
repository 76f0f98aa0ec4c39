/**
 * CBOR encoding and decoding with the cbor-x library. Input is validated by `validator.ts` first, and decoded values stay
 * `unknown` until a typed decoder has checked them.
 */
import { Encoder, type Options } from "cbor-x/index-no-eval";
import { assert } from "../../base/assert.ts";
import { prependInPlace } from "../../base/headroom.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { toHex } from "../../base/text.ts";
import { type CborError, validateCbor } from "./validator.ts";
import { CBOR_ITEMS_MAX } from "../limits.ts";
import { makeStringsDefinite } from "./indefinite-strings.ts";

const options: Options & { readonly useTag259ForMaps: boolean } = {
  useRecords: false,
  mapsAsObjects: false,
  useTag259ForMaps: false, // this option is missing from the package's type declarations
  variableMapSize: true,
  tagUint8Array: false,
};
const codec = new Encoder(options);

/** The values that can be encoded. Maps are written in insertion order. */
export type Cbor =
  number | boolean | null | string | Uint8Array | readonly Cbor[] | ReadonlyMap<string | Uint8Array, Cbor>;

/** Builds a map with the fields in the order in which they are written. Undefined fields are omitted. */
export function cborMap(fields: Readonly<Record<string, Cbor | undefined>>): Map<string, Cbor> {
  const map = new Map<string, Cbor>();
  for (const name in fields) {
    const value = fields[name];
    if (value !== undefined) map.set(name, value);
  }
  return map;
}

export function encodeCbor(value: Cbor): Uint8Array<ArrayBuffer> {
  return new Uint8Array(codec.encode(hasLargeInteger(value) ? withBigInts(value) : value));
}

/**
 * Encodes `value`, whose last item must be an empty byte string, with `bytes` in its place. This copies block data once, or
 * not at all if it has headroom.
 */
export function encodeCborEndingIn(value: Cbor, bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const before = encodeCbor(value);
  assert(before.at(-1) === BYTES, "the value ends with an empty byte string");
  const lengthHead = cborHead(BYTES, bytes.length);
  const head = new Uint8Array(before.length - 1 + lengthHead.length);
  head.set(before);
  head.set(lengthHead, before.length - 1);
  const inPlace = prependInPlace(head, bytes);
  if (inPlace !== null) return inPlace;
  const out = new Uint8Array(head.length + bytes.length);
  out.set(head);
  out.set(bytes, head.length);
  return out;
}

/**
 * Encodes `value`, which must end in an empty map as a placeholder, and replaces that placeholder with the already
 * encoded `map`.
 */
export function encodeCborEndingInMap(value: Cbor, map: Uint8Array): Uint8Array<ArrayBuffer> {
  const before = encodeCbor(value);
  assert(before.at(-1) === MAP, "the value ends with an empty map");
  const out = new Uint8Array(before.length - 1 + map.length);
  out.set(before);
  out.set(map, before.length - 1);
  return out;
}

export const BYTES = 0x40; // CBOR major type 2 (byte string)
export const ARRAY = 0x80; // CBOR major type 4 (array)
const MAP = 0xa0; // CBOR major type 5 (map)

/** Returns the shortest CBOR header for a byte string or an array of this length (RFC 8949, section 3). */
export function cborHead(major: typeof BYTES | typeof ARRAY, length: number): readonly number[] {
  if (length < 24) return [major + length];
  if (length < 0x100) return [major + 24, length];
  if (length < 0x1_0000) return [major + 25, length >> 8, length & 0xff];
  return [major + 26, length >>> 24, (length >>> 16) & 0xff, (length >>> 8) & 0xff, length & 0xff];
}

/** Returns true if `value` contains an integer of 2^32 or more, which cbor-x would encode as a float. */
function hasLargeInteger(value: Cbor): boolean {
  if (typeof value === "number") {
    assert(Number.isSafeInteger(value) && value >= 0, "only unsigned integers are sent");
    return value > 0xffff_ffff;
  }
  if (Array.isArray(value)) return value.some(hasLargeInteger);
  if (value instanceof Map) {
    for (const each of (value as ReadonlyMap<unknown, Cbor>).values()) if (hasLargeInteger(each)) return true;
  }
  return false;
}

/**
 * Converts integers of 2^32 or more to bigints, so that they are not encoded as floats. Bigints always take nine bytes.
 */
function withBigInts(value: Cbor): unknown {
  if (typeof value === "number") return value > 0xffff_ffff ? BigInt(value) : value;
  if (Array.isArray(value)) return value.map(withBigInts);
  if (value instanceof Map) return new Map(Array.from(value, ([key, each]) => [key, withBigInts(each)]));
  return value;
}

/**
 * Validates and decodes CBOR. Maps become `Map`s, byte strings become views of `bytes`, and 8-byte integers become
 * bigints.
 */
export function decodeCbor(
  bytes: Uint8Array,
  trailing: "refuse" | "ignore",
  itemsMax = CBOR_ITEMS_MAX,
): Result<unknown, CborError> {
  const validated = validateCbor(bytes, trailing, itemsMax);
  if (!validated.ok) return validated;
  let value: unknown;
  try {
    // Give cbor-x a new subarray instead of the caller's array, because it adds a property to the array that it
    // decodes.
    const item = bytes.subarray(0, validated.value.end);
    value = codec.decode(validated.value.hasIndefiniteStrings ? makeStringsDefinite(item) : item);
  } catch (error) {
    return errorResult("cbor_malformed", error instanceof Error ? error.message : "");
  }
  return distinctEntries(value) === validated.value.mapEntries
    ? okResult(value)
    : errorResult("cbor_duplicate_key");
}

/**
 * Counts distinct keys in all maps, to detect duplicates. cbor-x merges equal text keys but keeps equal byte string
 * keys.
 */
function distinctEntries(value: unknown): number {
  let sum = 0;
  if (Array.isArray(value)) {
    for (const each of value as readonly unknown[]) sum += distinctEntries(each);
  } else if (value instanceof Map) {
    let names: Set<string> | null = null;
    for (const [key, each] of value) {
      if (key instanceof Uint8Array) (names ??= new Set()).add(toHex(key));
      else sum += 1 + (typeof key === "object" ? distinctEntries(key) : 0);
      if (typeof each === "object") sum += distinctEntries(each);
    }
    sum += names?.size ?? 0;
  }
  return sum;
}
