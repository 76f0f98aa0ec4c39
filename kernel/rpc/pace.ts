/**
 * A leaky-bucket rate limiter, which implements `upload-rate` and `download-rate` from `server.yaml`.
 *
 * Transferred bytes add to a debt that drains at the configured rate. Reserved bytes (a response that is being read
 * from disk, or a request that awaits its response) become debt when they are transferred. No new transfer starts while
 * the debt or the reservations are too high. Any one second therefore carries at most the rate, plus `LEAD_MS` and
 * `AHEAD_MS` worth of it, plus the last transfer that was started.
 */
import type { MonoMs } from "../ids.ts";

/**
 * Maximum debt, as time at the configured rate. This burst allowance keeps a server that wakes late from losing
 * throughput.
 */
export const LEAD_MS = 150;
/** Maximum reserved bytes, as time at the configured rate. Enough to fill a link with this round-trip time. */
export const AHEAD_MS = 250;

/** Debt is counted in thousandths of a byte, so that the amount drained per millisecond is an integer. */
const PARTS = 1_000;

export type Pace = {
  /** The debt as of time `at`, in thousandths of a byte. */
  debt: number;
  at: MonoMs;
  /** Bytes reserved for transfers that have started but not finished. */
  reserved: number;
};

/** A rate limit in bytes per second, or null for unlimited. */
export type Rate = number | null;

export function createPace(): Pace {
  return { debt: 0, at: 0 as MonoMs, reserved: 0 };
}

/** Returns how many bytes may be reserved now. Any positive result allows one more transfer, whatever its size. */
export function roomIn(pace: Pace, rate: Rate, now: MonoMs): number {
  if (rate === null) return Infinity;
  const lead = rate * LEAD_MS - owedAt(pace, rate, now);
  return Math.min(Math.ceil(lead / PARTS), Math.ceil((rate * AHEAD_MS) / PARTS) - pace.reserved);
}

/** Returns when enough debt will have drained to start a transfer, or null if a running transfer must finish first. */
export function roomAt(pace: Pace, rate: number): MonoMs | null {
  if (pace.reserved >= Math.ceil((rate * AHEAD_MS) / PARTS)) return null;
  const over = pace.debt - rate * LEAD_MS;
  return (pace.at + (over < 0 ? 0 : Math.floor(over / rate) + 1)) as MonoMs;
}

export function beginBytes(pace: Pace, bytes: number): void {
  pace.reserved += bytes;
}

/**
 * Releases the `reserved` bytes reserved for a transfer, and adds the `moved` bytes that were actually transferred to the
 * debt.
 */
export function endBytes(pace: Pace, rate: Rate, begun: number, moved: number, now: MonoMs): void {
  pace.reserved = Math.max(0, pace.reserved - begun);
  if (rate === null) return;
  pace.debt = owedAt(pace, rate, now) + moved * PARTS;
  pace.at = now;
}

function owedAt({ debt: owed, at }: Pace, rate: number, now: MonoMs): number {
  return Math.max(0, owed - rate * (now - at));
}
