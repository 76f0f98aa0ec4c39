/**
 * The summaries of block ranges that a sender computes: one anchor or one checksum for each piece of each range.
 *
 * A summary depends only on the new data, so any holder of a block can supply it, and the sender needs no old version.
 */
import { ANCHOR_BYTES, FINGERPRINTED_BYTES, fingerprintAt, selectAnchor } from "./anchors.ts";
import { checksumOf, PIECE_CHECKSUM_BYTES } from "./piece-checksums.ts";
import { countPieces, pieceStartOf } from "./ranges.ts";

/** The kind of a summary, and the size of its pieces. */
export type SummaryFormat = { readonly kind: "anchors" | "checksums"; readonly size: number };

/** Returns the size of the summary of ranges with these lengths. */
export function summaryBytesOf({ kind, size }: SummaryFormat, lengths: readonly number[]): number {
  const pieces = lengths.reduce((sum, length) => sum + countPieces(length, size), 0);
  return pieces * (kind === "anchors" ? ANCHOR_BYTES : PIECE_CHECKSUM_BYTES);
}

/** Summarises ranges with these lengths, whose contents are concatenated in `bytes`. */
export function summarise(format: SummaryFormat, bytes: Uint8Array, lengths: readonly number[]): Uint8Array {
  const summary = new Uint8Array(summaryBytesOf(format, lengths));
  const view = new DataView(summary.buffer);
  const { kind, size } = format;
  let base = 0;
  let at = 0;
  for (const length of lengths) {
    for (let piece = 0; piece < countPieces(length, size); piece++) {
      const start = base + pieceStartOf(length, size, piece);
      const end = start + Math.min(size, length);
      if (kind === "checksums") view.setInt32(at, checksumOf(bytes, start, end), true);
      // A range that is too short for a fingerprint has an all-zero anchor.
      else if (length >= FINGERPRINTED_BYTES) {
        const position = selectAnchor(bytes, start + FINGERPRINTED_BYTES, end);
        view.setUint16(at, position - base, true);
        view.setUint32(at + 2, fingerprintAt(bytes, position), true);
      }
      at += kind === "anchors" ? ANCHOR_BYTES : PIECE_CHECKSUM_BYTES;
    }
    base += length;
  }
  return summary;
}

/** Decodes an anchor of a summary. Its position counts from the start of its range, and is not validated. */
export function anchorAt(
  summary: Uint8Array,
  piece: number,
): { readonly position: number; readonly fingerprint: number } {
  const view = new DataView(summary.buffer, summary.byteOffset + piece * ANCHOR_BYTES, ANCHOR_BYTES);
  return { position: view.getUint16(0, true), fingerprint: view.getUint32(2, true) };
}
