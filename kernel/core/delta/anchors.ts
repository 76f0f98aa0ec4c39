/**
 * Anchors: content-defined samples that locate new data in the files of an old version.
 *
 * The anchor of a byte range is the position with the lowest rolling score (as in MinHash), together with a fingerprint
 * of the bytes before it. The choice depends only on nearby content, so the sender and the receiver choose the same
 * position in data that they share, whatever its file and offset.
 *
 * The receiver keeps one anchor for each segment of its old data. The anchor of a longer range of new data is almost
 * always the anchor of its segment too, so a single lookup finds it.
 */
import { checksumOf } from "./piece-checksums.ts";

/** Size of an anchor on the wire: its position (2 bytes) and its fingerprint (4 bytes). */
export const ANCHOR_BYTES = 6;
/** Number of bytes before an anchor that its fingerprint covers. Shorter strings repeat too often in markup and code. */
export const FINGERPRINTED_BYTES = 128;
export const SEGMENT_BYTES = 1_024;
/** A table key holds a fingerprint (32 bits) and a segment number (20 bits), which a double represents exactly. */
export const SEGMENTS_MAX = 2 ** 20;

/** The score depends on this many bytes, because older ones are shifted out of a 32-bit word. */
const SCORED_BYTES = 32;
const SCORE_MULTIPLIER = 0x9e3779b1 | 0;

/**
 * Returns the first position in [`first`, `last`] with the lowest score. A position is the offset just after the bytes
 * that it describes, so `first` must be at least `FINGERPRINTED_BYTES`.
 */
export function selectAnchor(bytes: Uint8Array, first: number, last: number): number {
  // In a bundle, a module constant is a variable, and loading it for each byte would take most of the time.
  const multiplier = SCORE_MULTIPLIER | 0;
  const { imul } = Math;
  let word = 0;
  for (let at = first - SCORED_BYTES; at < first; at++) word = ((word << 1) + (bytes[at] as number)) | 0;
  let lowest = imul(word, multiplier);
  let position = first;
  for (let at = first; at < last; at++) {
    // Skip four positions at a time while none has a lower score.
    for (; at + 4 < last; at += 4) {
      const a = ((word << 1) + (bytes[at] as number)) | 0;
      const b = ((a << 1) + (bytes[at + 1] as number)) | 0;
      const c = ((b << 1) + (bytes[at + 2] as number)) | 0;
      const d = ((c << 1) + (bytes[at + 3] as number)) | 0;
      if (imul(a, multiplier) < lowest || imul(b, multiplier) < lowest) break;
      if (imul(c, multiplier) < lowest || imul(d, multiplier) < lowest) break;
      word = d;
    }
    word = ((word << 1) + (bytes[at] as number)) | 0;
    const score = imul(word, multiplier);
    if (score < lowest) {
      lowest = score;
      position = at + 1;
    }
  }
  return position;
}

export function fingerprintAt(bytes: Uint8Array, position: number): number {
  return checksumOf(bytes, position - FINGERPRINTED_BYTES, position) >>> 0;
}

export function anchorKeyOf(fingerprint: number, segment: number): number {
  return fingerprint * SEGMENTS_MAX + segment;
}

/**
 * Returns the segment whose anchor has this fingerprint, or null if there is none. If there are several, it returns the
 * one closest to the segment `near`.
 * @param keys  the keys of all anchors (`anchorKeyOf`) in ascending order
 */
export function findSegment(keys: Float64Array, fingerprint: number, near: number): number | null {
  const wanted = anchorKeyOf(fingerprint, near);
  let low = 0;
  for (let high = keys.length; low < high;) {
    const middle = (low + high) >> 1;
    if ((keys[middle] ?? 0) < wanted) low = middle + 1;
    else high = middle;
  }
  let best: number | null = null;
  for (const key of keys.subarray(Math.max(0, low - 1), low + 1)) {
    if (Math.floor(key / SEGMENTS_MAX) !== fingerprint) continue;
    const segment = key % SEGMENTS_MAX;
    if (best === null || Math.abs(segment - near) < Math.abs(best - near)) best = segment;
  }
  return best;
}
