/**
 * Hashes, shuffles and copies the state of a state machine, so that the determinism check can compare states as well as
 * effects.
 *
 * State is plain data. The iteration order of a map or set is significant, unless its field is declared unordered (a
 * "bag"). The order of such a collection must never affect behaviour, which `disorder` tests. Fields in `DERIVED` are
 * ignored.
 */
import { DERIVED } from "../../kernel/node/known.ts";
import { type Prng, shuffle } from "../../kernel/prng.ts";
import { type Sum, sumOfText } from "./text-sum.ts";

/** Gives access to the state of a state machine. */
export type Known = {
  readonly inspect: () => object;
  /** Names of the fields whose maps and sets are unordered ("bags"), so that their iteration order is ignored. */
  readonly bags: ReadonlySet<string>;
};

/** Cache of the hashes of field names. Null means that the field is excluded from the digest. */
const names = new Map<string, Sum | null>();
const NAMES_MAX = 10_000;

/**
 * Returns the hash of a field name, or null for an excluded field. One lookup serves both purposes, because this runs
 * for every field after every event.
 */
function sumOfName(name: string): Sum | null {
  const known = names.get(name);
  if (known !== undefined) return known;
  if (names.size >= NAMES_MAX) names.clear();
  const sum = DERIVED.has(name) ? null : sumOfText(name);
  names.set(name, sum);
  return sum;
}

const TEXT = 2;
const BYTES = 3;
const NOTHING = 4;
const LIST = 6;
const TABLE = 7;
const RECORD = 8;

/** Returns a 32-bit hash of the state, covering types, values, and the order of ordered collections. */
export function stateDigest({ inspect, bags }: Known): number {
  function digest(value: unknown, field: string): number {
    switch (typeof value) {
      case "string":
        return textDigest(TEXT, value);
      case "number":
        return Number.isSafeInteger(value)
          ? mix(mix(1, value | 0), Math.floor(value / 2 ** 32) | 0)
          : textDigest(1, String(value));
      case "object":
        return value === null ? NOTHING : objectDigest(value, field);
      default:
        return textDigest(NOTHING, String(value));
    }
  }

  function objectDigest(value: object, field: string): number {
    if (ArrayBuffer.isView(value)) return viewDigest(value);
    if (Array.isArray(value)) {
      let list = LIST;
      for (const each of value as readonly unknown[]) list = mix(list, digest(each, field));
      return list;
    }
    if (value instanceof Map || value instanceof Set) {
      const isBag = bags.has(field);
      let sum = mix(TABLE, value.size);
      for (const [key, each] of value.entries() as Iterable<[unknown, unknown]>) {
        const one = mix(digest(key, ""), value instanceof Map ? digest(each, field) : 0);
        sum = isBag ? (sum + one) | 0 : mix(sum, one);
      }
      return sum;
    }
    const index = imageOf(value);
    if (index !== null) return textDigest(RECORD, index);
    let record = RECORD;
    for (const name in value) {
      const sum = sumOfName(name);
      if (sum === null) continue;
      const one = digest((value as Record<string, unknown>)[name], name);
      record = mix(mix(mix(record, sum.low), sum.high), one);
    }
    return record;
  }

  return digest(inspect(), "") >>> 0;
}

/** Shuffles every unordered map and set, unless an ordered field refers to the same collection. */
export function disorder({ inspect, bags }: Known, prng: Prng): void {
  const found = new Set<Map<unknown, unknown> | Set<unknown>>();
  const kept = new Set<unknown>();
  const visit = (value: unknown, field: string): void => {
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return;
    if (Array.isArray(value)) {
      for (const each of value as readonly unknown[]) if (typeof each === "object") visit(each, field);
      return;
    }
    if (value instanceof Map || value instanceof Set) {
      if (value instanceof Map)
        for (const each of value.values()) if (typeof each === "object") visit(each, field);
      if (bags.has(field)) found.add(value);
      else kept.add(value);
      return;
    }
    if (imageOf(value) !== null) return;
    for (const name in value) {
      const each = (value as Record<string, unknown>)[name];
      if (typeof each === "object" && !DERIVED.has(name)) visit(each, name);
    }
  };
  visit(inspect(), "");
  for (const bag of found) if (bag.size > 1 && !kept.has(bag)) reorder(bag, prng);
}

function reorder(bag: Map<unknown, unknown> | Set<unknown>, prng: Prng): void {
  if (bag instanceof Map) {
    const entries = shuffle(prng, [...bag]);
    bag.clear();
    for (const [key, value] of entries) bag.set(key, value);
  } else {
    const values = shuffle(prng, [...bag]);
    bag.clear();
    for (const value of values) bag.add(value);
  }
}

/** Returns a deep copy of the state, in which unordered collections are sorted by key. */
export function stateCopy({ inspect, bags }: Known): unknown {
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
      const isBag = bags.has(field);
      return new Map(isBag ? entries.toSorted(([a], [b]) => (a < b ? -1 : 1)) : entries);
    }
    const index = imageOf(value);
    if (index !== null) return index;
    const kept = Object.entries(value).filter(([name]) => !DERIVED.has(name));
    return Object.fromEntries(kept.map(([name, each]) => [name, copy(each, name)]));
  };
  return copy(inspect(), "");
}

/**
 * Returns the image ID if `value` is an index, or null otherwise. Indexes are immutable, so the ID can stand in for the
 * content.
 */
function imageOf(value: object): string | null {
  const { image, hashes } = value as { readonly image?: unknown; readonly hashes?: unknown };
  return typeof image === "string" && hashes !== undefined ? image : null;
}

function bytesOf(view: ArrayBufferView): Uint8Array {
  return view instanceof Uint8Array ? view : new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
}

function viewDigest(view: ArrayBufferView): number {
  const bytes = bytesOf(view);
  let hash = mix(BYTES, bytes.length);
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) {
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
    hash = mix(hash, low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24));
  }
  for (; at < bytes.length; at++) hash = mix(hash, bytes[at] as number);
  return hash;
}

function textDigest(begin: number, text: string): number {
  const { low, high } = sumOfText(text);
  return mix(mix(begin, low), high);
}

function mix(hash: number, value: number): number {
  const mixed = Math.imul(hash ^ value, 0x85ebca6b);
  return (Math.imul((mixed << 13) | (mixed >>> 19), 5) + 0xe6546b64) ^ (mixed >>> 15);
}
