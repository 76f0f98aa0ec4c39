/** File timestamps as nanoseconds since the Unix epoch, the precision at which applications set and compare them. */

const NS_PER_MS = 1_000_000n;
/** The range of a signed 64-bit timestamp: the years 1677 to 2262. */
const [TIME_NS_MIN, TIME_NS_MAX] = [-(2n ** 63n), 2n ** 63n - 1n];

/**
 * Converts milliseconds to a timestamp in nanoseconds.
 * @param extraNs  additional nanoseconds
 */
export function msToNanoseconds(ms: number, extraNs = 0): bigint {
  return clampedTime(BigInt(ms) * NS_PER_MS + BigInt(extraNs));
}

export function nowNs(): bigint {
  return msToNanoseconds(Date.now());
}

/** Clamps a timestamp to the range that we can store. */
export function clampedTime(ns: bigint): bigint {
  return ns < TIME_NS_MIN ? TIME_NS_MIN : ns > TIME_NS_MAX ? TIME_NS_MAX : ns;
}

/** Splits a timestamp into whole milliseconds and the remaining nanoseconds. */
export function splitTime(ns: bigint): { readonly ms: number; readonly more: number } {
  return { ms: Number(ns / NS_PER_MS), more: Number(ns % NS_PER_MS) };
}
