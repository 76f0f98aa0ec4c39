/**
 * Rolling checksums of the pieces of a block, and the search for those pieces at any offset in older data.
 *
 * The checksum is a 32-bit polynomial hash, so it is only a hint: the receiver verifies each rebuilt block against its
 * hash in the index. The search never verifies a match, so its cost depends only on the number of bytes searched, even
 * if a sender forges the checksums.
 */
export const PIECE_CHECKSUM_BYTES = 4;

const BASE = 0x9e3779b1 | 0;
const BASE_2 = Math.imul(BASE, BASE);
const BASE_3 = Math.imul(BASE_2, BASE);
const BASE_4 = Math.imul(BASE_2, BASE_2);
/** The search tests the top bits of a checksum against a filter before it consults its table. */
const FILTER_BITS = 14;

/** Returns the checksum of `bytes[start, end)` as a signed integer. For each byte, `sum = (sum + byte) * BASE`. */
export function checksumOf(bytes: Uint8Array, start: number, end: number): number {
  let sum = 0;
  let at = start;
  for (; at + 4 <= end; at += 4)
    sum =
      (Math.imul(sum + (bytes[at] as number), BASE_4) +
        Math.imul(bytes[at + 1] as number, BASE_3) +
        Math.imul(bytes[at + 2] as number, BASE_2) +
        Math.imul(bytes[at + 3] as number, BASE)) |
      0;
  for (; at < end; at++) sum = Math.imul(sum + (bytes[at] as number), BASE);
  return sum;
}

/** A search for pieces of one size. It is reused from block to block. */
export type PieceSearch = {
  readonly size: number;
  /** `BASE` to the power of `size`: the weight of the byte that leaves the window. */
  readonly weight: number;
  readonly filter: Uint8Array;
  /** The numbers of the pieces that have not been found yet, by checksum. */
  readonly wanted: Map<number, number[]>;
};

export function createPieceSearch(size: number): PieceSearch {
  let weight = 1;
  for (let count = 0; count < size; count++) weight = Math.imul(weight, BASE);
  return { size, weight, filter: new Uint8Array(1 << FILTER_BITS), wanted: new Map() };
}

/** Replaces the wanted pieces with the `count` pieces whose checksums start at number `first` in `sums`. */
export function setWantedPieces(
  { filter, wanted }: PieceSearch,
  sums: Uint8Array,
  first: number,
  count: number,
): void {
  for (const sum of wanted.keys()) filter[sum >>> (32 - FILTER_BITS)] = 0;
  wanted.clear();
  const view = new DataView(sums.buffer, sums.byteOffset, sums.length);
  for (let piece = first; piece < first + count; piece++) {
    const sum = view.getInt32(piece * PIECE_CHECKSUM_BYTES, true);
    const same = wanted.get(sum);
    if (same !== undefined) same.push(piece);
    else {
      wanted.set(sum, [piece]);
      filter[sum >>> (32 - FILTER_BITS)] = (filter[sum >>> (32 - FILTER_BITS)] ?? 0) + 1;
    }
  }
}

/** Reports the first offset in `bytes` at which each wanted piece occurs. A reported piece is no longer wanted. */
export function findPieces(
  { size, weight, filter, wanted }: PieceSearch,
  bytes: Uint8Array,
  report: (piece: number, offset: number) => void,
): void {
  const last = bytes.length - size;
  if (last < 0) return;
  const base = BASE | 0; // In a bundle, module constants are slow to load.
  const shift = (32 - FILTER_BITS) | 0;
  let sum = checksumOf(bytes, 0, size);
  for (let at = 0; ; at++) {
    const key = sum >>> shift;
    const pieces = filter[key] === 0 ? undefined : wanted.get(sum);
    if (pieces !== undefined) {
      for (const piece of pieces) report(piece, at);
      wanted.delete(sum);
      filter[key] = (filter[key] as number) - 1;
      if (wanted.size === 0) return;
    }
    if (at === last) return;
    sum = Math.imul((sum + (bytes[at + size] as number) - Math.imul(bytes[at] as number, weight)) | 0, base);
  }
}
