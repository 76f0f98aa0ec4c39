/**
 * An index travels as its difference to a text that the asking side has. That side cuts its text into sections and sends a sum of each.
 * The other side cuts its own text by the same rule, and answers with the bytes of sections that are new, and where the others are.
 *
 * Sections end where the bytes say so: a line that is added or removed moves no border elsewhere. The answering side needs no older
 * version. What is put together counts by the digest of the whole, so a wrong sum costs one more question and nothing else.
 *
 * Source: docs/compatibility.md, "An index as its difference", has both formats.
 */
import { INDEX_BYTES_MAX } from "./limits.ts";

/** Sections have 2^bits bytes in the mean: from a line up to 16 KiB. */
const BITS_MIN = 5;
const BITS_MAX = 14;
/** Sums of much shorter sections than a text needs would cost its owner more than they save. */
const BITS_FEWER_MAX = 3;
const SECTION_BYTES_MAX = 0xffff;
/** A border depends on so many bytes before it. */
const WINDOW_BYTES = 32;
/** The id, which no other index has. */
const FOOTER_BYTES = 65;
const SUM_BYTES = 8;
/** Of the largest index, if all its sections are as short as they may be. */
export const SECTION_SUMS_BYTES_MAX = 1 + Math.ceil(INDEX_BYTES_MAX / 2 ** (BITS_MAX - 1)) * SUM_BYTES;

const STEP_BYTES = 8;
/** In the place of an offset: the bytes follow. */
const NEW = 0xffffffff;
const [GOLDEN, MIXER] = [0x9e3779b1, 0x85ebca6b];

/** The number of bits, then 8 bytes for each section. */
export function sumsOfSections(text: Uint8Array): Uint8Array<ArrayBuffer> {
  const bits = bitsFor(text.length);
  const view = viewOf(text);
  const ends = endsOf(text, bits);
  const sums = new Uint8Array(1 + ends.length * SUM_BYTES);
  const into = viewOf(sums);
  sums[0] = bits;
  for (const [nth, end] of ends.entries()) putSum(view, ends[nth - 1] ?? 0, end, into, 1 + nth * SUM_BYTES);
  return sums;
}

/** What makes this text of the one that has the sums. Null where they are of no use: the whole text is shorter, or they are none. */
export function differenceOf(text: Uint8Array, sums: Uint8Array): Uint8Array<ArrayBuffer> | null {
  const bits = sums[0] ?? 0;
  const isSound = sums.length % SUM_BYTES === 1 && sums.length <= SECTION_SUMS_BYTES_MAX && bits <= BITS_MAX;
  if (!isSound || bits < Math.max(BITS_MIN, bitsFor(text.length) - BITS_FEWER_MAX)) return null;
  const steps = stepsOf(text, bits, viewOf(sums));
  const bytes = steps.reduce((sum, { isNew, length }) => sum + STEP_BYTES + (isNew ? length : 0), 0);
  if (bytes >= text.length) return null;
  const difference = new Uint8Array(bytes);
  const into = viewOf(difference);
  let at = 0;
  for (const { isNew, offset, length } of steps) {
    into.setUint32(at, isNew ? NEW : offset, true);
    into.setUint32(at + 4, length, true);
    at += STEP_BYTES;
    if (!isNew) continue;
    difference.set(text.subarray(offset, offset + length), at);
    at += length;
  }
  return difference;
}

/**
 * The text that a difference makes of another one; null if it is no difference to that. It comes from the network: all of it is checked
 * before memory is reserved, and it may take no more bytes from the older text than that has.
 */
export function applyDifference(before: Uint8Array, difference: Uint8Array): Uint8Array<ArrayBuffer> | null {
  const bytes = eachPart(before, difference, () => {});
  if (bytes === null) return null;
  const text = new Uint8Array(bytes);
  eachPart(before, difference, (from, offset, length, at) =>
    text.set(from.subarray(offset, offset + length), at),
  );
  return text;
}

/** Returns the length of all parts, or null at a step that is wrong. */
function eachPart(
  before: Uint8Array,
  difference: Uint8Array,
  take: (from: Uint8Array, offset: number, length: number, at: number) => void,
): number | null {
  const view = viewOf(difference);
  const stepsMax = 2 * (before.length / 2 ** (BITS_MIN - 1)) + 3; // new bytes stand between two old sections
  let [bytes, copied] = [0, 0];
  for (let at = 0, steps = 1; at < difference.length; steps++) {
    if (at + STEP_BYTES > difference.length || steps > stepsMax) return null;
    const [place, length] = [view.getUint32(at, true), view.getUint32(at + 4, true)];
    at += STEP_BYTES;
    const [from, offset] = place === NEW ? [difference, at] : [before, place];
    if (place === NEW) at += length;
    else copied += length;
    if (offset + length > from.length || copied > before.length || bytes + length > INDEX_BYTES_MAX)
      return null;
    take(from, offset, length, bytes);
    bytes += length;
  }
  return bytes;
}

/** `offset`: in the new text, or in the older one. */
type Step = { readonly isNew: boolean; readonly offset: number; length: number };

function stepsOf(text: Uint8Array, bits: number, sums: DataView): readonly Step[] {
  const offsets = new Map<string, number>();
  let left = 0;
  for (let at = 1; at < sums.byteLength; at += SUM_BYTES) {
    offsets.set(keyOf(sums, at), left);
    left += sums.getUint16(at + 6, true);
  }
  const steps: Step[] = [];
  function add(isNew: boolean, offset: number, length: number): void {
    const last = steps.at(-1);
    if (last?.isNew === isNew && last.offset + last.length === offset) last.length += length;
    else steps.push({ isNew, offset, length });
  }
  const [view, sum] = [viewOf(text), viewOf(new Uint8Array(SUM_BYTES))];
  let from = 0;
  for (const end of endsOf(text, bits)) {
    putSum(view, from, end, sum, 0);
    const offset = end - from <= left ? offsets.get(keyOf(sum, 0)) : undefined;
    if (offset !== undefined) left -= end - from;
    add(offset === undefined, offset ?? from, end - from);
    from = end;
  }
  add(true, from, text.length - from);
  return steps;
}

/** A text: numbers that a stranger has chosen could all fall into one bucket of a map. */
function keyOf(sums: DataView, at: number): string {
  return `${sums.getInt32(at, true)} ${sums.getInt32(at + 4, true)}`;
}

/** Sums and a changed section take about as many bytes when a section has twice the root of the text's length. */
function bitsFor(textBytes: number): number {
  return Math.max(BITS_MIN, Math.min(BITS_MAX, 1 + ((32 - Math.clz32(textBytes)) >> 1)));
}

/** Of all before the footer. */
function endsOf(text: Uint8Array, bits: number): readonly number[] {
  const ends: number[] = [];
  const length = text.length - FOOTER_BYTES;
  for (let from = 0; from < length; ends.push(from))
    from = endOf(text, from, Math.min(length, from + Math.min(4 << bits, SECTION_BYTES_MAX)), bits);
  return ends;
}

/** A section has half of the mean at least. From there on it ends behind one of as many bytes. */
function endOf(text: Uint8Array, from: number, most: number, bits: number): number {
  const least = from + (1 << (bits - 1));
  const shift = 33 - bits;
  let window = 0;
  for (let at = Math.max(0, least - WINDOW_BYTES); at < most; at++) {
    window = ((window << 1) + (text[at] ?? 0)) | 0;
    if (Math.imul(window, GOLDEN) >>> shift === 0 && at >= least - 1) return at + 1;
  }
  return most;
}

/** Six bytes that tell sections apart, and the length. */
function putSum(text: DataView, from: number, end: number, into: DataView, place: number): void {
  let one = 0;
  let other = 0;
  for (let at = from; at < end; ) {
    const isWord = at + 4 <= end;
    const value = isWord ? text.getInt32(at, true) : text.getUint8(at);
    at += isWord ? 4 : 1;
    one = Math.imul(one ^ value, GOLDEN);
    one ^= one >>> 15;
    other = Math.imul((other + one) | 0, MIXER);
    other ^= other >>> 13;
  }
  into.setInt32(place, other, true);
  into.setUint16(place + 4, one, true);
  into.setUint16(place + 6, end - from, true);
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}
