/**
 * A leaky-bucket rate limiter, which implements `upload-rate` and `download-rate` from `server.yaml`.
 *
 * Transferred bytes add to a debt that drains at the configured rate. Reserved bytes (a response that is being read
 * from disk, or a request that awaits its response) become debt when they are transferred. No new transfer starts while
 * the debt or the reservations are too high. Any one second therefore carries at most the rate, plus `MAX_DEBT_MS` and
 * `MAX_RESERVED_MS` worth of it, plus the last transfer that was started.
 */
import type { MonoMs } from "../core/model/ids.ts";

/**
 * Maximum debt, as time at the configured rate. This burst allowance keeps a server that wakes late from losing
 * throughput.
 */
export const MAX_DEBT_MS = 150;
/**
 * Limits the reserved bytes to the amount that the configured rate transfers in this many milliseconds. That is enough
 * to saturate a link with this round-trip time.
 */
export const MAX_RESERVED_MS = 250;

/**
 * The limiter counts its debt (the level of the leaky bucket) in thousandths of a byte, so that the amount drained per
 * millisecond is an integer.
 */
const UNITS_PER_BYTE = 1_000;

export type RateLimiter = {
  /** Transferred data that has not yet drained from the leaky bucket at time `at`, in thousandths of a byte. */
  debt: number;
  at: MonoMs;
  /** Bytes reserved for transfers that have started but not finished. */
  reserved: number;
};

/** A rate limit in bytes per second, or null for unlimited. */
export type RateLimit = number | null;

export function createRateLimiter(): RateLimiter {
  return { debt: 0, at: 0 as MonoMs, reserved: 0 };
}

/** Returns how many bytes may be reserved now. Any positive result allows one more transfer, whatever its size. */
export function availableBytesAt(limiter: RateLimiter, rate: RateLimit, now: MonoMs): number {
  if (rate === null) return Infinity;
  const headroom = rate * MAX_DEBT_MS - debtAt(limiter, rate, now);
  return Math.min(
    Math.ceil(headroom / UNITS_PER_BYTE),
    Math.ceil((rate * MAX_RESERVED_MS) / UNITS_PER_BYTE) - limiter.reserved,
  );
}

/**
 * Returns the time at which the rate limit allows the next transfer to start, or null if a running transfer must finish
 * first.
 */
export function nextAvailableAt(limiter: RateLimiter, rate: number): MonoMs | null {
  if (limiter.reserved >= Math.ceil((rate * MAX_RESERVED_MS) / UNITS_PER_BYTE)) return null;
  const over = limiter.debt - rate * MAX_DEBT_MS;
  return (limiter.at + (over < 0 ? 0 : Math.floor(over / rate) + 1)) as MonoMs;
}

export function reserveTransfer(limiter: RateLimiter, bytes: number): void {
  limiter.reserved += bytes;
}

/**
 * Releases the `reserved` bytes reserved for a transfer, and adds the `transferred` bytes that were actually transferred to the
 * debt.
 */
export function finishTransfer(
  limiter: RateLimiter,
  rate: RateLimit,
  reserved: number,
  transferred: number,
  now: MonoMs,
): void {
  limiter.reserved = Math.max(0, limiter.reserved - reserved);
  if (rate === null) return;
  limiter.debt = debtAt(limiter, rate, now) + transferred * UNITS_PER_BYTE;
  limiter.at = now;
}

function debtAt({ debt, at }: RateLimiter, rate: number, now: MonoMs): number {
  return Math.max(0, debt - rate * (now - at));
}
