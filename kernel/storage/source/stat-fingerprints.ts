/**
 * Stat fingerprints ("stamps"): the identity, size and timestamps of a source entry in `FINGERPRINT_WORDS` words, and the
 * rules for trusting them.
 *
 * File systems round timestamps to a clock tick, so a second write within the same tick leaves the fingerprint
 * unchanged. An entry that is observed before that tick has ended is called racy, and only reading it again can show
 * that it did not change.
 */
import type { CommonRange } from "../../core/index/trees/common-ranges.ts";
import { FINGERPRINT_WORDS } from "../io/syscall-types.ts";

/**
 * The stat fingerprint and flags that the source walk recorded for each entry, so that a later pass can detect changes.
 */
export type Observations = {
  readonly stamps: Uint32Array;
  /** One byte of flags per entry, with the bits `RACY`, `UNCACHEABLE` and `REMOTE`. */
  readonly flags: Uint8Array;
  /** The ranges of entries whose stat fingerprints matched the digest cache. */
  readonly cached: readonly CommonRange[];
  /** True if every entry was last changed before the walk began. */
  readonly predatesWalk: boolean;
};

/**
 * Flag for an entry that was observed within the clock tick of its last change, so that its fingerprint may hide
 * another write.
 */
export const RACY = 1;
/** Flag for an entry whose fingerprint a later process cannot rely on, so that it is excluded from the digest cache. */
export const UNCACHEABLE = 2;
/** Flag for an entry on a network or FUSE file system, which may use another clock or invent timestamps. */
export const REMOTE = 4;

/**
 * Linux takes file timestamps from a clock that ticks at least every 10 ms. The extra time is a margin for a late tick.
 */
const FINE_TICK_MS = 30;
/** The coarsest timestamp resolution of any file system, which is that of FAT. */
export const COARSE_TICK_MS = 2_000;

/**
 * Returns the time after which any further change alters the fingerprint. A ctime without a fractional second indicates
 * a file system with coarse timestamps.
 */
export function settledAtMs(changedMs: number): number {
  return changedMs + (hasFraction(changedMs) ? FINE_TICK_MS : COARSE_TICK_MS);
}

export function hasFraction(timeMs: number): boolean {
  return timeMs % 1_000 !== 0;
}

const IDENTITY_WORDS = 3;
const CTIME_WORD = 7;
/**
 * The fingerprint word with the high bits of the timestamps' seconds: the upper half for the mtime, the lower half for
 * the ctime.
 */
const HIGH_SECONDS_WORD = 9;

/**
 * Returns true if two fingerprints have the same device and inode. `entry` and `otherEntry` are entry numbers, not word
 * offsets.
 */
export function isSameInode(
  stamps: Uint32Array,
  entry: number,
  other: Uint32Array,
  otherEntry: number,
): boolean {
  return hasEqualWords(
    stamps,
    entry * FINGERPRINT_WORDS,
    other,
    otherEntry * FINGERPRINT_WORDS,
    IDENTITY_WORDS,
  );
}

/**
 * Compares two fingerprints, ignoring the ctime, which changes whenever a hard link to the file is created or removed.
 */
export function isSameExceptCtime(
  stamps: Uint32Array,
  entry: number,
  other: Uint32Array,
  otherEntry: number,
): boolean {
  const at = entry * FINGERPRINT_WORDS;
  const otherAt = otherEntry * FINGERPRINT_WORDS;
  return (
    hasEqualWords(stamps, at, other, otherAt, CTIME_WORD) &&
    (stamps[at + HIGH_SECONDS_WORD] ?? 0) >>> 16 === (other[otherAt + HIGH_SECONDS_WORD] ?? 0) >>> 16
  );
}

/** Returns true if an entry still has its fingerprint, given a result of `statNames` for that entry alone. */
export function hasFingerprint(stamps: Uint32Array, entry: number, found: Uint32Array): boolean {
  return hasEqualWords(stamps, entry * FINGERPRINT_WORDS, found, 0, FINGERPRINT_WORDS);
}

function hasEqualWords(
  words: Uint32Array,
  at: number,
  other: Uint32Array,
  otherAt: number,
  count: number,
): boolean {
  for (let word = 0; word < count; word++) if (words[at + word] !== other[otherAt + word]) return false;
  return true;
}

/**
 * Returns a copy of the fingerprints in which entries with any flag in `mask` are zeroed, so that they match no file.
 */
export function fingerprintsWithout({ stamps, flags }: Observations, mask: number): Uint32Array {
  const copy = stamps.slice();
  for (let entry = 0; entry < flags.length; entry++)
    if (hasFlag(flags, entry, mask)) clearFingerprint(copy, entry);
  return copy;
}

export function clearFingerprint(stamps: Uint32Array, entry: number): void {
  stamps.fill(0, entry * FINGERPRINT_WORDS, (entry + 1) * FINGERPRINT_WORDS);
}

export function hasFlag(flags: Uint8Array, entry: number, mask: number): boolean {
  return ((flags[entry] ?? 0) & mask) !== 0;
}
