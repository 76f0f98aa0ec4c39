/** Measures a transfer's throughput over a sliding window, and estimates the remaining time. */
import type { MonoMs } from "../../../core/model/ids.ts";

type ThroughputSample = { readonly at: MonoMs; readonly bytes: number };

/** Samples of the total number of bytes sent, oldest first. */
export type ThroughputMeter = { readonly samples: ThroughputSample[] };

const WINDOW_MS = 8_000; // Longer than a server's pause for fsync, but short enough to show a stall quickly.

export function createThroughputMeter(): ThroughputMeter {
  return { samples: [] };
}

/**
 * Records the total number of bytes sent so far, and drops the samples that are no longer needed to span the window.
 */
export function recordThroughputSample(meter: ThroughputMeter, bytes: number, at: MonoMs): void {
  const { samples } = meter;
  samples.push({ at, bytes });
  while (samples.length > 2 && at - (samples[1]?.at ?? at) >= WINDOW_MS) samples.shift();
}

export function bytesPerSecond({ samples }: ThroughputMeter): number {
  const first = samples[0];
  const last = samples.at(-1);
  if (first === undefined || last === undefined || last.at <= first.at) return 0;
  return Math.floor(((last.bytes - first.bytes) * 1_000) / (last.at - first.at));
}

/**
 * Estimates the time left. Returns null if the transfer is stalled, or if every byte has already been sent once.
 *
 * @param percentDone the percentage of new data that the servers have, if known. For an update, most of the image is never
 *   sent.
 */
export function estimateRemainingMs(
  meter: ThroughputMeter,
  bytesTotal: number,
  percentDone: number | null,
): number | null {
  const rate = bytesPerSecond(meter);
  const sent = meter.samples.at(-1)?.bytes ?? 0;
  const newBytesLeft =
    percentDone === null ? Infinity : (sent * (100 - percentDone)) / Math.max(1, percentDone);
  const left = Math.min(bytesTotal - sent, newBytesLeft);
  return rate === 0 || left <= 0 ? null : Math.ceil((left * 1_000) / rate);
}
