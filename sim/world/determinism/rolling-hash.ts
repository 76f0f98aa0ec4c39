/**
 * An incremental, order-sensitive hash of plain values. It uses four 32-bit multiply-and-rotate lanes and is not
 * cryptographic.
 *
 * The hashes of long byte arrays are cached by identity, so callers must never modify an array after passing it in.
 * String hashes are cached too, because most strings are recurring field and host names.
 */
import { type Hash64, hashString } from "./string-hash.ts";

export type RollingHash = {
  number(value: number): void;
  text(value: string): void;
  /** Adds any plain value to the hash, including its type and the order of its elements. */
  plain(value: unknown): void;
  /** Returns a 32-bit hash of all input so far. */
  short(): number;
  /** Returns a hash of all input so far as 32 hex digits. */
  digest(): string;
};

const NUMBER_TAG = 0x517cc1b7; // This tag makes numbers hash differently from strings.
const PREHASH_BYTES_MIN = 64;
const CACHED_BYTES_MIN = 2_048; // For shorter arrays, hashing again is faster than a cache lookup.

export function createRollingHash(): RollingHash {
  let a = 0x1e3779b9;
  let b = 0x243f6a88;
  let c = 0x37e15162;
  let d = 0x6a09e667;
  const hashCache = new WeakMap<Uint8Array, Hash64>();
  let last: Uint8Array | null = null;
  let lastHash: Hash64 = { low: 0, high: 0 };

  function mixWord(value: number): void {
    a = Math.imul(a ^ value, 0x85ebca6b);
    a = ((a << 13) | (a >>> 19)) ^ (a >>> 16);
    b = (Math.imul(b, 0xc2b2ae35) + a) | 0;
    b ^= b >>> 15;
  }

  /** Mixes a 64-bit value, given as two halves, into the state. */
  function mixPair(low: number, high: number): void {
    a = Math.imul(a ^ low, 0x85ebca6b);
    a = (a << 13) | (a >>> 19);
    b = (Math.imul(b ^ high, 0xc2b2ae35) + a) | 0;
    b ^= b >>> 15;
  }

  /**
   * Folds lanes `a` and `b` into `c` and `d` after each object or short array, so that every lane depends on all input.
   */
  function foldLanes(): void {
    c = (Math.imul(c ^ a, 0x27d4eb2f) + b) | 0;
    c ^= c >>> 16;
    d = (Math.imul(d ^ b, 0x165667b1) + c) | 0;
    d ^= d >>> 13;
  }

  function number(value: number): void {
    if (Number.isSafeInteger(value)) {
      mixPair(value | 0, Math.floor(value / 2 ** 32) ^ NUMBER_TAG);
    } else {
      mixWord(10);
      text(String(value));
    }
  }

  function text(value: string): void {
    const { low, high } = hashString(value);
    mixPair(low, high);
  }

  function bytes(value: Uint8Array): void {
    mixWord(3);
    mixWord(value.length);
    if (value.length < PREHASH_BYTES_MIN) {
      for (let at = 0; at < value.length; at++) mixWord(value[at] as number);
      return foldLanes();
    }
    // Cache the hash of the last array, because one packet is often sent to several addresses.
    if (value !== last) {
      last = value;
      lastHash = value.length < CACHED_BYTES_MIN ? hashBytes(value) : cachedHash(value);
    }
    mixPair(lastHash.low, lastHash.high);
  }

  function cachedHash(value: Uint8Array): Hash64 {
    let hash = hashCache.get(value);
    if (hash === undefined) hashCache.set(value, (hash = hashBytes(value)));
    return hash;
  }

  function plain(value: unknown): void {
    if (typeof value === "string") return text(value);
    if (typeof value === "number") return number(value);
    if (typeof value === "boolean") return mixWord(value ? 11 : 12);
    if (typeof value === "bigint") {
      mixWord(13);
      return text(String(value));
    }
    if (value === null || value === undefined) return mixWord(value === null ? 4 : 5);
    if (value instanceof Uint8Array) return bytes(value);
    if (Array.isArray(value) || value instanceof Set) {
      mixWord(6);
      for (const each of value as Iterable<unknown>) plain(each);
      return mixWord(7);
    }
    if (value instanceof Map) {
      mixWord(6);
      for (const [key, each] of value) {
        plain(key);
        plain(each);
      }
      return mixWord(7);
    }
    if (ArrayBuffer.isView(value)) {
      return bytes(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
    }
    mixWord(8);
    const fields = value as Readonly<Record<string, unknown>>;
    for (const key of Object.keys(fields)) {
      const each = fields[key];
      if (typeof each === "function") continue;
      text(key);
      plain(each);
    }
    mixWord(9);
    foldLanes();
  }

  return {
    number,
    text,
    plain,
    short: () => a >>> 0,
    digest: () => [a, b, c, d].map((lane) => (lane >>> 0).toString(16).padStart(8, "0")).join(""),
  };
}

/** Returns a 64-bit hash of the bytes, processing four at a time. */
function hashBytes(bytes: Uint8Array): Hash64 {
  const count = bytes.length >> 2;
  const aligned = bytes.byteOffset % 4 === 0 ? bytes : bytes.slice();
  const words = new Int32Array(aligned.buffer, aligned.byteOffset, count);
  let low = 0x2545f491;
  let high = 0x5bd1e995;
  for (let at = 0; at < count; at++) {
    low = Math.imul(low ^ (words[at] as number), 0x85ebca6b);
    low = (low << 15) | (low >>> 17);
    high = (Math.imul(high, 0xc2b2ae35) + low) | 0;
  }
  for (let at = count * 4; at < bytes.length; at++) {
    low = Math.imul(low ^ (bytes[at] as number), 0x27d4eb2f);
    high = (Math.imul(high, 0x165667b1) + low) | 0;
  }
  return { low, high };
}
