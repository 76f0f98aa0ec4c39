/**
 * Hashes, shuffles and copies the state of a state machine, so that the determinism check can compare states as well as
 * effects.
 *
 * State is plain data. The iteration order of a map or set is significant, unless its field is declared unordered (a
 * "bag"). The order of such a collection must never affect behaviour, which `shuffleUnorderedCollections` tests. Fields in `DERIVED_FIELDS` are
 * ignored.
 */
import { DERIVED_FIELDS } from "../../../kernel/server/state/comparison-fields.ts";
import { type Prng, shuffle } from "../../../kernel/core/base/prng.ts";
import { type Hash64, hashString } from "./string-hash.ts";

/** Gives access to the state of a state machine. */
export type InspectableState = {
  readonly inspect: () => object;
  /** Names of the fields whose maps and sets are unordered ("bags"), so that their iteration order is ignored. */
  readonly bags: ReadonlySet<string>;
};

/** Cache of the hashes of field names. Null means that the field is excluded from the digest. */
const fieldNameHashes = new Map<string, Hash64 | null>();
const FIELD_NAMES_MAX = 10_000;

/**
 * Returns the hash of a field name, or null for an excluded field. One lookup serves both purposes, because this runs
 * for every field after every event.
 */
function hashFieldName(name: string): Hash64 | null {
  const cached = fieldNameHashes.get(name);
  if (cached !== undefined) return cached;
  if (fieldNameHashes.size >= FIELD_NAMES_MAX) fieldNameHashes.clear();
  const sum = DERIVED_FIELDS.has(name) ? null : hashString(name);
  fieldNameHashes.set(name, sum);
  return sum;
}

const STRING_TAG = 2;
const BYTES_TAG = 3;
const NULL_TAG = 4;
const ARRAY_TAG = 6;
const COLLECTION_TAG = 7;
const RECORD_TAG = 8;

/** Returns a 32-bit hash of the state, covering types, values, and the order of ordered collections. */
export function stateDigest({ inspect, bags }: InspectableState, ignoredField: string | null = null): number {
  function digest(value: unknown, field: string): number {
    switch (typeof value) {
      case "string":
        return textDigest(STRING_TAG, value);
      case "number":
        return Number.isSafeInteger(value)
          ? mix(mix(1, value | 0), Math.floor(value / 2 ** 32) | 0)
          : textDigest(1, String(value));
      case "object":
        return value === null ? NULL_TAG : objectDigest(value, field);
      default:
        return textDigest(NULL_TAG, String(value));
    }
  }

  function objectDigest(value: object, field: string): number {
    if (ArrayBuffer.isView(value)) return viewDigest(value);
    if (Array.isArray(value)) {
      let list = ARRAY_TAG;
      for (const each of value as readonly unknown[]) list = mix(list, digest(each, field));
      return list;
    }
    if (value instanceof Map || value instanceof Set) {
      const isUnordered = bags.has(field);
      let sum = mix(COLLECTION_TAG, value.size);
      for (const [key, each] of value.entries() as Iterable<[unknown, unknown]>) {
        const entryHash = mix(digest(key, ""), value instanceof Map ? digest(each, field) : 0);
        sum = isUnordered ? (sum + entryHash) | 0 : mix(sum, entryHash);
      }
      return sum;
    }
    const index = imageIdOfIndex(value);
    if (index !== null) return textDigest(RECORD_TAG, index);
    let record = RECORD_TAG;
    for (const name in value) {
      const sum = hashFieldName(name);
      if (sum === null || name === ignoredField) continue;
      const entryHash = digest((value as Record<string, unknown>)[name], name);
      record = mix(mix(mix(record, sum.low), sum.high), entryHash);
    }
    return record;
  }

  return digest(inspect(), "") >>> 0;
}

/**
 * Shuffles every map and set whose order must not matter. Skips one that is also reachable through a field whose order
 * does matter.
 */
export function shuffleUnorderedCollections({ inspect, bags }: InspectableState, prng: Prng): void {
  const unordered = new Set<Map<unknown, unknown> | Set<unknown>>();
  const ordered = new Set<unknown>();
  const visit = (value: unknown, field: string): void => {
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return;
    if (Array.isArray(value)) {
      for (const each of value as readonly unknown[]) if (typeof each === "object") visit(each, field);
      return;
    }
    if (value instanceof Map || value instanceof Set) {
      if (value instanceof Map)
        for (const each of value.values()) if (typeof each === "object") visit(each, field);
      if (bags.has(field)) unordered.add(value);
      else ordered.add(value);
      return;
    }
    if (imageIdOfIndex(value) !== null) return;
    for (const name in value) {
      const each = (value as Record<string, unknown>)[name];
      // A response that waits to be sent is encoded in its own order, even if its fields are named like unordered ones.
      if (typeof each === "object" && !DERIVED_FIELDS.has(name) && name !== "response") visit(each, name);
    }
  };
  visit(inspect(), "");
  for (const collection of unordered)
    if (collection.size > 1 && !ordered.has(collection)) reorder(collection, prng);
}

function reorder(collection: Map<unknown, unknown> | Set<unknown>, prng: Prng): void {
  const entries = shuffle(prng, [...collection.entries()]);
  collection.clear();
  for (const [key, value] of entries) {
    if (collection instanceof Map) collection.set(key, value);
    else collection.add(value);
  }
}

/** Returns a deep copy of the state, in which unordered collections are sorted by key. */
export function copyState({ inspect, bags }: InspectableState): unknown {
  const copy = (value: unknown, field: string): unknown => {
    if (typeof value !== "object" || value === null) return value;
    if (ArrayBuffer.isView(value)) return [...bytesOf(value)];
    if (Array.isArray(value)) return value.map((each) => copy(each, field));
    if (value instanceof Map || value instanceof Set) {
      const isMap = value instanceof Map;
      const entries = Array.from(
        value.entries() as Iterable<[unknown, unknown]>,
        ([key, each]) => [String(key), isMap ? copy(each, field) : true] as const,
      );
      const isUnordered = bags.has(field);
      return new Map(isUnordered ? entries.toSorted(([a], [b]) => (a < b ? -1 : 1)) : entries);
    }
    const index = imageIdOfIndex(value);
    if (index !== null) return index;
    const fields = Object.entries(value).filter(([name]) => !DERIVED_FIELDS.has(name));
    return Object.fromEntries(fields.map(([name, each]) => [name, copy(each, name)]));
  };
  return copy(inspect(), "");
}

/**
 * Returns the image ID if `value` is an index, or null otherwise. Indexes are immutable, so the ID can stand in for the
 * content.
 */
function imageIdOfIndex(value: object): string | null {
  const { image, hashes } = value as { readonly image?: unknown; readonly hashes?: unknown };
  return typeof image === "string" && hashes !== undefined ? image : null;
}

function bytesOf(view: ArrayBufferView): Uint8Array {
  return view instanceof Uint8Array ? view : new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
}

function viewDigest(view: ArrayBufferView): number {
  const bytes = bytesOf(view);
  let hash = mix(BYTES_TAG, bytes.length);
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) {
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
    hash = mix(hash, low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24));
  }
  for (; at < bytes.length; at++) hash = mix(hash, bytes[at] as number);
  return hash;
}

function textDigest(tag: number, text: string): number {
  const { low, high } = hashString(text);
  return mix(mix(tag, low), high);
}

function mix(hash: number, value: number): number {
  const mixed = Math.imul(hash ^ value, 0x85ebca6b);
  return (Math.imul((mixed << 13) | (mixed >>> 19), 5) + 0xe6546b64) ^ (mixed >>> 15);
}
