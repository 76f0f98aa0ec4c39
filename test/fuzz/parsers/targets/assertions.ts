/** Helpers shared by the fuzz targets: invariant assertions, and seed inputs from the test vectors. */
import { readFileSync } from "node:fs";

export function assertInvariant(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new Error(`does not hold: ${invariant}`);
}

/** Asserts that an error code is one of the known codes, which callers may compare against, and returns it. */
export function assertKnownCode(code: string, codes: ReadonlySet<string>): string {
  assertInvariant(codes.has(code), `${code} is a declared error code`);
  return code;
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

/** Buckets a count by its power of two, so that outcome labels distinguish sizes only roughly. */
export function sizeBucket(count: number): string {
  return count === 0 ? "0" : `2^${Math.floor(Math.log2(count))}`;
}

export function readTestVectors(file: string): unknown {
  return JSON.parse(readFileSync(new URL(`../../../support/vectors/${file}`, import.meta.url), "utf8"));
}

export function hexBytes(hex: string): Uint8Array {
  return Uint8Array.from(Buffer.from(hex, "hex"));
}

export const CBOR_CODES: readonly string[] = [
  "cbor_malformed",
  "cbor_truncated",
  "cbor_too_deep",
  "cbor_too_many_items",
  "cbor_bad_utf8",
  "cbor_duplicate_key",
  "cbor_trailing",
];
