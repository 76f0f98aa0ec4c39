/** Times of files: nanoseconds since 1970, as programs give and compare them. */

const NS_PER_MS = 1_000_000n;
/** What 64 bits hold: from 1677 to 2262. */
const [LEAST, MOST] = [-(2n ** 63n), 2n ** 63n - 1n];

/** @param more  nanoseconds that follow the milliseconds */
export function nanoseconds(ms: number, more = 0): bigint {
  return clampedTime(BigInt(ms) * NS_PER_MS + BigInt(more));
}

export function now(): bigint {
  return nanoseconds(Date.now());
}

/** The nearest time that can be kept. */
export function clampedTime(ns: bigint): bigint {
  return ns < LEAST ? LEAST : ns > MOST ? MOST : ns;
}

/** Whole milliseconds, and the nanoseconds that are left. */
export function splitTime(ns: bigint): { readonly ms: number; readonly more: number } {
  return { ms: Number(ns / NS_PER_MS), more: Number(ns % NS_PER_MS) };
}
