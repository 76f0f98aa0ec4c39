/**
 * Stamps: the identity, size and timestamps of a source entry (`STAMP_WORDS` words), and the rules for trusting them.
 *
 * File systems round timestamps to a clock tick, so a second write within the tick of the first leaves the stamp unchanged. An entry
 * that is observed before that tick has ended is called racy: only reading it again shows that it did not change.
 */
import type { Run } from "../index/runs.ts";
import { STAMP_WORDS } from "./call.ts";

/** The status that a walk recorded for each entry, so that a later pass can detect changes. */
export type Observations = {
  readonly stamps: Uint32Array;
  /** One byte per entry: `RACY`, `UNCACHEABLE` and `REMOTE` bits. */
  readonly flags: Uint8Array;
  /** Entries whose stamps matched the digest cache. */
  readonly cached: readonly Run[];
  /** Every entry was last changed before the walk began. */
  readonly predatesWalk: boolean;
};

export const RACY = 1;
/** A later process cannot rely on the stamp, so it stays out of the digest cache. */
export const UNCACHEABLE = 2;
/** The entry is on a network or FUSE file system, which may use another clock or invent timestamps. */
export const REMOTE = 4;

/** Linux takes timestamps from a clock that advances every 10 ms or faster. The rest is a margin for a late tick. */
const FINE_TICK_MS = 30;
/** FAT has the coarsest timestamps. */
export const COARSE_TICK_MS = 2_000;

/** The time from which any further change alters the stamp. A ctime without a fraction reveals a coarse file system. */
export function settledAtMs(changedMs: number): number {
  return changedMs + (hasFraction(changedMs) ? FINE_TICK_MS : COARSE_TICK_MS);
}

export function hasFraction(timeMs: number): boolean {
  return timeMs % 1_000 !== 0;
}

const IDENTITY_WORDS = 3;
const CTIME_WORD = 7;
/** Its upper half extends the seconds of the mtime, its lower half those of the ctime. */
const HIGH_SECONDS_WORD = 9;

/** Whether two stamps have the same device and inode. `entry` and `otherEntry` count stamps, not words. */
export function isSameInode(
  stamps: Uint32Array,
  entry: number,
  other: Uint32Array,
  otherEntry: number,
): boolean {
  return hasEqualWords(stamps, entry * STAMP_WORDS, other, otherEntry * STAMP_WORDS, IDENTITY_WORDS);
}

/** Creating or removing a hard link anywhere changes the ctime of a file, but none of the other fields. */
export function isSameExceptCtime(
  stamps: Uint32Array,
  entry: number,
  other: Uint32Array,
  otherEntry: number,
): boolean {
  const at = entry * STAMP_WORDS;
  const otherAt = otherEntry * STAMP_WORDS;
  return (
    hasEqualWords(stamps, at, other, otherAt, CTIME_WORD) &&
    (stamps[at + HIGH_SECONDS_WORD] ?? 0) >>> 16 === (other[otherAt + HIGH_SECONDS_WORD] ?? 0) >>> 16
  );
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

/** A copy of the stamps in which those of entries with one of the flags in `mask` are zeros, which match no file. */
export function stampsWithout({ stamps, flags }: Observations, mask: number): Uint32Array {
  const copy = stamps.slice();
  for (let entry = 0; entry < flags.length; entry++) if (hasFlag(flags, entry, mask)) clearStamp(copy, entry);
  return copy;
}

export function clearStamp(stamps: Uint32Array, entry: number): void {
  stamps.fill(0, entry * STAMP_WORDS, (entry + 1) * STAMP_WORDS);
}

export function hasFlag(flags: Uint8Array, entry: number, mask: number): boolean {
  return ((flags[entry] ?? 0) & mask) !== 0;
}
