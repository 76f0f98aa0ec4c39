/**
 * Estimates the speed of the link behind a connection, and how well its data compresses, from the responses that
 * arrive on it.
 *
 * Throughput alone cannot choose a compression level, because a responder that is busy compressing makes any link look
 * slow. Each response therefore states how long the responder held the request, and we count only the time during
 * which a response was on the link:
 *
 *   request sent |--- held ---|--- on the link ---| response received
 *
 * A response that was queued behind another is counted from the arrival of that one. The round-trip time and our own
 * delays count as link time, so the estimate errs towards a slow link.
 */
import type { MonoMs } from "../core/model/ids.ts";

/** The estimate covers about this many of the most recent bytes on the link. */
const HORIZON_BYTES = 4 * 1024 * 1024;
/** The speed is unknown until the link has carried this many bytes, because a traffic shaper allows a shorter burst. */
const EVIDENCE_BYTES_MIN = 512 * 1024;
/** Minimum link time of a response. The clock counts whole milliseconds, so a response can appear to take none. */
const RESPONSE_MS_MIN = 0.25;
/** The compression ratio covers about this many of the most recent decompressed bytes. */
const RATIO_HORIZON_BYTES = 1024 * 1024;

/** Exponentially decaying sums over the recent responses of one connection. */
export type LinkEstimate = {
  wireBytes: number;
  busyMs: number;
  /**
   * The highest speed of a recent response, counted from when it was ready. Scheduling delays cannot hide a fast link
   * from this figure, but the burst of a traffic shaper inflates it.
   */
  peakSpeed: number;
  lastResponseAt: MonoMs;
  /** The decompressed and the transferred size of the same responses. */
  readonly ratio: { dataBytes: number; wireBytes: number };
};

export type ResponseSample = {
  /** The size of the response's data on the link, and after decompression. */
  readonly wireBytes: number;
  readonly dataBytes: number;
  /** When the request was sent, plus the time for which the responder held it. */
  readonly readyAt: number;
};

export function createLinkEstimate(now: MonoMs): LinkEstimate {
  return {
    wireBytes: 0,
    busyMs: 0,
    peakSpeed: 0,
    lastResponseAt: now,
    ratio: { dataBytes: 0, wireBytes: 0 },
  };
}

export function recordResponse(
  link: LinkEstimate,
  { wireBytes, dataBytes, readyAt }: ResponseSample,
  now: MonoMs,
): void {
  const busyMs = Math.max(RESPONSE_MS_MIN, now - Math.max(readyAt, link.lastResponseAt));
  link.lastResponseAt = now;
  const kept = HORIZON_BYTES / (HORIZON_BYTES + wireBytes);
  link.wireBytes = link.wireBytes * kept + wireBytes;
  link.busyMs = link.busyMs * kept + busyMs;
  // Add 1 ms, because the clock rounds down to whole milliseconds.
  link.peakSpeed = Math.max(link.peakSpeed * kept, wireBytes / (Math.max(0, now - readyAt) + 1));
  const { ratio } = link;
  const keptOfRatio = RATIO_HORIZON_BYTES / (RATIO_HORIZON_BYTES + dataBytes);
  ratio.dataBytes = ratio.dataBytes * keptOfRatio + dataBytes;
  ratio.wireBytes = ratio.wireBytes * keptOfRatio + wireBytes;
}

/** Returns the speed of the link in bytes per millisecond, or null if too little data has arrived to measure it. */
export function speedOf({ wireBytes, busyMs }: LinkEstimate): number | null {
  return wireBytes < EVIDENCE_BYTES_MIN ? null : wireBytes / busyMs;
}

/** Returns the factor by which compression has shrunk the recent responses. It is 1 before the first response. */
export function compressionRatioOf({ ratio }: LinkEstimate): number {
  return ratio.wireBytes === 0 ? 1 : ratio.dataBytes / ratio.wireBytes;
}
