/** Measures a transfer's throughput over a sliding window, and estimates the remaining time. */
import type { MonoMs } from "../../../core/model/ids.ts";

type ThroughputSample = { readonly at: MonoMs; readonly bytes: number };

export type ThroughputMeter = {
  /** Samples of the total number of bytes sent, oldest first. */
  readonly samples: ThroughputSample[];
  /** The time of the first sample, which may have left the window. */
  startedAt: MonoMs | null;
};

const WINDOW_MS = 8_000; // Longer than a server's pause for fsync, but short enough to show a stall quickly.

export function createThroughputMeter(): ThroughputMeter {
  return { samples: [], startedAt: null };
}

/**
 * Records the total number of bytes sent so far, and drops the samples that are no longer needed to span the window.
 */
export function recordThroughputSample(meter: ThroughputMeter, bytes: number, at: MonoMs): void {
  const { samples } = meter;
  meter.startedAt ??= at;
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
 * Estimates the time left. Returns null if the transfer is stalled, if the servers report no progress yet, or if every byte
 * has been sent once and nothing else is known.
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
  const last = meter.samples.at(-1);
  if (last === undefined || rate === 0 || percentDone === 0 || percentDone === 100) return null;
  // Extrapolate from the elapsed time, not from the rate: once a delta is sent, the rate falls while the servers advance.
  const elapsedMs = last.at - (meter.startedAt ?? last.at);
  const serversMs = percentDone === null ? Infinity : (elapsedMs * (100 - percentDone)) / percentDone;
  // At first the servers' reports lag too far behind. Later they decide, because each server needs more than the client's share.
  if (percentDone !== null && elapsedMs >= WINDOW_MS) return Math.ceil(serversMs);
  if (last.bytes >= bytesTotal) return null;
  return Math.ceil(Math.min(serversMs, ((bytesTotal - last.bytes) * 1_000) / rate));
}
