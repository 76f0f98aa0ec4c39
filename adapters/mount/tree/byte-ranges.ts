/**
 * Operations on the list of locally written byte ranges of a file. The list is always sorted, and its ranges never
 * touch or overlap.
 */
import type { DataRange } from "../commit/draft.ts";

/** Adds a range, merging it with any ranges that it touches or overlaps. */
export function addDataRange(ranges: DataRange[], { from, to }: DataRange): void {
  const first = firstEndingAt(ranges, from);
  let afterLast = first;
  let [start, end] = [from, to];
  for (let next = ranges[afterLast]; next !== undefined && next.from <= to; next = ranges[afterLast]) {
    start = Math.min(start, next.from);
    end = Math.max(end, next.to);
    afterLast += 1;
  }
  ranges.splice(first, afterLast - first, { from: start, to: end });
}

/** Removes all bytes at or after offset `size` from the ranges. */
export function truncateDataRanges(ranges: DataRange[], size: number): void {
  const first = firstEndingAt(ranges, size);
  const last = ranges[first];
  ranges.length = first;
  if (last !== undefined && last.from < size) ranges.push({ from: last.from, to: size });
}

export function totalRangeBytes(ranges: readonly DataRange[]): number {
  return ranges.reduce((sum, { from, to }) => sum + to - from, 0);
}

/** Splits the range `from` to `to` into consecutive parts, each of which is either wholly local or not local. */
export function splitByLocality(
  ranges: readonly DataRange[],
  from: number,
  to: number,
): readonly (DataRange & { readonly isLocal: boolean })[] {
  const parts: (DataRange & { readonly isLocal: boolean })[] = [];
  let at = from;
  for (let next = firstEndingAt(ranges, from + 1); at < to; next++) {
    const range = ranges[next];
    const start = Math.min(range?.from ?? to, to);
    if (start > at) parts.push({ from: at, to: start, isLocal: false });
    const end = Math.min(range?.to ?? to, to);
    if (end > start) parts.push({ from: Math.max(start, at), to: end, isLocal: true });
    at = end;
  }
  return parts;
}

/** Returns the ranges that overlap `from` to `to`. */
export function overlappingRanges(
  ranges: readonly DataRange[],
  from: number,
  to: number,
): readonly DataRange[] {
  const first = firstEndingAt(ranges, from + 1);
  let end = first;
  while ((ranges[end]?.from ?? to) < to) end += 1;
  return ranges.slice(first, end);
}

/** Returns the index of the first range that ends at or after `byte`. */
function firstEndingAt(ranges: readonly DataRange[], byte: number): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ranges[middle]?.to ?? 0) < byte) low = middle + 1;
    else high = middle;
  }
  return low;
}
