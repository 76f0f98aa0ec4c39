/**
 * Operations on the list of locally written byte ranges of a file. The list is always sorted, and its ranges never
 * touch or overlap.
 */
import type { Piece } from "../draft.ts";

/** Adds a range, merging it with any ranges that it touches or overlaps. */
export function addPiece(pieces: Piece[], { from, to }: Piece): void {
  const first = firstEndingAt(pieces, from);
  let behind = first;
  let [start, end] = [from, to];
  for (let next = pieces[behind]; next !== undefined && next.from <= to; next = pieces[behind]) {
    start = Math.min(start, next.from);
    end = Math.max(end, next.to);
    behind += 1;
  }
  pieces.splice(first, behind - first, { from: start, to: end });
}

/** Removes all bytes at or after offset `size` from the ranges. */
export function cutPieces(pieces: Piece[], size: number): void {
  const first = firstEndingAt(pieces, size);
  const last = pieces[first];
  pieces.length = first;
  if (last !== undefined && last.from < size) pieces.push({ from: last.from, to: size });
}

export function bytesIn(pieces: readonly Piece[]): number {
  return pieces.reduce((sum, { from, to }) => sum + to - from, 0);
}

/** Splits the range `from` to `to` into consecutive parts, each of which is either wholly local or not local. */
export function partsOf(
  pieces: readonly Piece[],
  from: number,
  to: number,
): readonly (Piece & { readonly isLocal: boolean })[] {
  const parts: (Piece & { readonly isLocal: boolean })[] = [];
  let at = from;
  for (let next = firstEndingAt(pieces, from + 1); at < to; next++) {
    const piece = pieces[next];
    const start = Math.min(piece?.from ?? to, to);
    if (start > at) parts.push({ from: at, to: start, isLocal: false });
    const end = Math.min(piece?.to ?? to, to);
    if (end > start) parts.push({ from: Math.max(start, at), to: end, isLocal: true });
    at = end;
  }
  return parts;
}

/** Returns the index of the first range that ends at or after `byte`. */
function firstEndingAt(pieces: readonly Piece[], byte: number): number {
  let low = 0;
  let high = pieces.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((pieces[middle]?.to ?? 0) < byte) low = middle + 1;
    else high = middle;
  }
  return low;
}
