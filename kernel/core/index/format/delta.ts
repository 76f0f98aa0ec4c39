/**
 * Delta transfer of indexes, using content-defined chunking.
 *
 * The requester splits an older index text into sections and sends a checksum of each. The responder splits the new
 * text by the same rule, and replies with the bytes of new sections and the offsets of the sections that the requester
 * already has. The responder does not need the older version.
 *
 * Section boundaries depend only on nearby bytes, so adding or removing a line does not move boundaries elsewhere. The
 * reassembled text is verified by its hash, so a checksum collision only costs one more request.
 *
 * `docs/dev/protocol.md` specifies both formats, under "index-differences".
 */
import { INDEX_BYTES_MAX } from "../limits.ts";

/**
 * Range of the `bits` parameter, which sets the mean section size to 2^bits bytes: from 32 bytes (about one line) to 16
 * KiB.
 */
const BITS_MIN = 5;
const BITS_MAX = 14;
/**
 * Reject checksums whose sections are more than 2^3 times smaller than ideal, since they cost the responder more than
 * they save.
 */
const BITS_BELOW_IDEAL_MAX = 3;
const SECTION_BYTES_MAX = 0xffff;
/** Size of the rolling hash window: a section boundary depends on this many preceding bytes. */
const WINDOW_BYTES = 32;
/**
 * Size of an index's footer. The footer is not part of any section, because it holds the image ID and so never matches
 * that of another index.
 */
const FOOTER_BYTES = 65;
const SUM_BYTES = 8;
/**
 * Maximum size in bytes of a list of section checksums. It is reached by the largest allowed index when all its
 * sections have the minimum length.
 */
export const SECTION_SUMS_BYTES_MAX = 1 + Math.ceil(INDEX_BYTES_MAX / 2 ** (BITS_MAX - 1)) * SUM_BYTES;

const STEP_BYTES = 8;
/**
 * Special offset that marks a delta step as a literal: its bytes are included in the delta instead of being copied from
 * the older index.
 */
const LITERAL_MARKER = 0xffffffff;
const [GOLDEN, MIXER] = [0x9e3779b1, 0x85ebca6b];

/**
 * Splits an index text into sections and returns their checksums. The first byte is log2 of the mean section size, and
 * 8 bytes per section follow.
 */
export function sectionChecksumsOf(text: Uint8Array): Uint8Array<ArrayBuffer> {
  const bits = bitsFor(text.length);
  const view = viewOf(text);
  const ends = sectionEndsOf(text, bits);
  const sums = new Uint8Array(1 + ends.length * SUM_BYTES);
  const into = viewOf(sums);
  sums[0] = bits;
  for (const [nth, end] of ends.entries())
    writeChecksum(view, ends[nth - 1] ?? 0, end, into, 1 + nth * SUM_BYTES);
  return sums;
}

/**
 * Computes the delta from the text described by `sums` to `text`. Returns null if `sums` is invalid or the delta saves
 * nothing.
 */
export function computeIndexDelta(text: Uint8Array, sums: Uint8Array): Uint8Array<ArrayBuffer> | null {
  const bits = sums[0] ?? 0;
  const isValid = sums.length % SUM_BYTES === 1 && sums.length <= SECTION_SUMS_BYTES_MAX && bits <= BITS_MAX;
  if (!isValid || bits < Math.max(BITS_MIN, bitsFor(text.length) - BITS_BELOW_IDEAL_MAX)) return null;
  const steps = stepsOf(text, bits, viewOf(sums));
  const bytes = steps.reduce((sum, { isNew, length }) => sum + STEP_BYTES + (isNew ? length : 0), 0);
  if (bytes >= text.length) return null;
  const delta = new Uint8Array(bytes);
  const into = viewOf(delta);
  let at = 0;
  for (const { isNew, offset, length } of steps) {
    into.setUint32(at, isNew ? LITERAL_MARKER : offset, true);
    into.setUint32(at + 4, length, true);
    at += STEP_BYTES;
    if (!isNew) continue;
    delta.set(text.subarray(offset, offset + length), at);
    at += length;
  }
  return delta;
}

/**
 * Applies a delta to the older text, or returns null if the delta is invalid. The delta is untrusted, so it is fully
 * validated before memory is allocated, and it may not copy more bytes than the older text has.
 */
export function applyIndexDelta(before: Uint8Array, delta: Uint8Array): Uint8Array<ArrayBuffer> | null {
  const bytes = forEachStep(before, delta, () => {});
  if (bytes === null) return null;
  const text = new Uint8Array(bytes);
  forEachStep(before, delta, (from, offset, length, at) =>
    text.set(from.subarray(offset, offset + length), at),
  );
  return text;
}

/** Calls `take` for each step of a delta. Returns the total output length, or null if a step is invalid. */
function forEachStep(
  before: Uint8Array,
  delta: Uint8Array,
  take: (from: Uint8Array, offset: number, length: number, at: number) => void,
): number | null {
  const view = viewOf(delta);
  // Limit the number of steps in the delta. A valid delta has the most when literals alternate with sections copied
  // from the older index.
  const stepsMax = 2 * (before.length / 2 ** (BITS_MIN - 1)) + 3;
  let [bytes, copied] = [0, 0];
  for (let at = 0, steps = 1; at < delta.length; steps++) {
    if (at + STEP_BYTES > delta.length || steps > stepsMax) return null;
    const [sourceOffset, length] = [view.getUint32(at, true), view.getUint32(at + 4, true)];
    at += STEP_BYTES;
    const [from, offset] = sourceOffset === LITERAL_MARKER ? [delta, at] : [before, sourceOffset];
    if (sourceOffset === LITERAL_MARKER) at += length;
    else copied += length;
    if (offset + length > from.length || copied > before.length || bytes + length > INDEX_BYTES_MAX)
      return null;
    take(from, offset, length, bytes);
    bytes += length;
  }
  return bytes;
}

/** One delta instruction. `offset` refers to the new text if `isNew` is true, and otherwise to the older text. */
type DeltaStep = { readonly isNew: boolean; readonly offset: number; length: number };

function stepsOf(text: Uint8Array, bits: number, sums: DataView): readonly DeltaStep[] {
  const offsets = new Map<string, number>();
  let left = 0;
  for (let at = 1; at < sums.byteLength; at += SUM_BYTES) {
    offsets.set(keyOf(sums, at), left);
    left += sums.getUint16(at + 6, true);
  }
  const steps: DeltaStep[] = [];
  function add(isNew: boolean, offset: number, length: number): void {
    const last = steps.at(-1);
    if (last?.isNew === isNew && last.offset + last.length === offset) last.length += length;
    else steps.push({ isNew, offset, length });
  }
  const [view, sum] = [viewOf(text), viewOf(new Uint8Array(SUM_BYTES))];
  let from = 0;
  for (const end of sectionEndsOf(text, bits)) {
    writeChecksum(view, from, end, sum, 0);
    const offset = end - from <= left ? offsets.get(keyOf(sum, 0)) : undefined;
    if (offset !== undefined) left -= end - from;
    add(offset === undefined, offset ?? from, end - from);
    from = end;
  }
  add(true, from, text.length - from);
  return steps;
}

/** Returns a checksum as a string key, because attacker-chosen numeric keys could all collide in a `Map`. */
function keyOf(sums: DataView, at: number): string {
  return `${sums.getInt32(at, true)} ${sums.getInt32(at + 4, true)}`;
}

/**
 * Chooses a section size of about twice the square root of the text length, which balances checksums against resent
 * bytes.
 */
function bitsFor(textBytes: number): number {
  return Math.max(BITS_MIN, Math.min(BITS_MAX, 1 + ((32 - Math.clz32(textBytes)) >> 1)));
}

/** Returns the end offsets of all sections. The footer is not part of any section. */
function sectionEndsOf(text: Uint8Array, bits: number): readonly number[] {
  const ends: number[] = [];
  const length = text.length - FOOTER_BYTES;
  for (let from = 0; from < length; ends.push(from))
    from = findSectionEnd(text, from, Math.min(length, from + Math.min(4 << bits, SECTION_BYTES_MAX)), bits);
  return ends;
}

/**
 * Finds the end of a section. Sections have at least half the mean size, and the rolling hash adds another half on
 * average.
 */
function findSectionEnd(text: Uint8Array, from: number, maxEnd: number, bits: number): number {
  const minEnd = from + (1 << (bits - 1));
  const shift = 33 - bits;
  let window = 0;
  for (let at = Math.max(0, minEnd - WINDOW_BYTES); at < maxEnd; at++) {
    window = ((window << 1) + (text[at] ?? 0)) | 0;
    if (Math.imul(window, GOLDEN) >>> shift === 0 && at >= minEnd - 1) return at + 1;
  }
  return maxEnd;
}

/** Writes a section's checksum: a 6-byte hash followed by a 2-byte length. */
function writeChecksum(text: DataView, from: number, end: number, into: DataView, offset: number): void {
  let hashA = 0;
  let hashB = 0;
  for (let at = from; at < end;) {
    const isWord = at + 4 <= end;
    const value = isWord ? text.getInt32(at, true) : text.getUint8(at);
    at += isWord ? 4 : 1;
    hashA = Math.imul(hashA ^ value, GOLDEN);
    hashA ^= hashA >>> 15;
    hashB = Math.imul((hashB + hashA) | 0, MIXER);
    hashB ^= hashB >>> 13;
  }
  into.setInt32(offset, hashB, true);
  into.setUint16(offset + 4, hashA, true);
  into.setUint16(offset + 6, end - from, true);
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}
