/**
 * The basis of a download: the data of the old version in which the receiver looks for pieces of its missing blocks,
 * with a table of its anchors. Storage builds it once, and the block scheduler looks up the sender's anchors in it.
 */
import type { ByteString } from "../base/text.ts";
import { findSegment, SEGMENT_BYTES } from "./anchors.ts";
import { partitionPoint } from "../base/binary-search.ts";

/** The basis consists of extents of old files. The extents of one file are adjacent in these arrays, and ascending. */
export type Basis = {
  readonly files: readonly ByteString[];
  readonly offsets: readonly number[];
  /** The number of each extent's first segment. */
  readonly firstSegments: readonly number[];
  /** The keys of all anchors (`anchorKeyOf`), in ascending order. */
  readonly keys: Float64Array;
  /** For each segment, the position of its anchor from the start of the segment. */
  readonly positions: Uint16Array;
  /** True if a size limit excluded some of the changed data, so that a failed lookup does not show that data is new. */
  readonly isPartial: boolean;
  /** True if long extents were thinned out, so that only some blocks of a moved region can be looked up. */
  readonly isSparse: boolean;
  /** True if this is only a sample, which shows whether the full basis is worth building. */
  readonly isSample: boolean;
};

/** A position in a file of the old version. */
export type OldPosition = { readonly file: ByteString; readonly offset: number };

/** Returns the number of each file's first extent. */
export function firstExtentsOf({ files }: Basis): Map<ByteString, number> {
  const first = new Map<ByteString, number>();
  for (const [extent, file] of files.entries()) if (!first.has(file)) first.set(file, extent);
  return first;
}

/** Returns a segment at or near `offset` in the file whose first extent is `first`. */
export function segmentNear(basis: Basis, first: number, offset: number): number {
  const { files, offsets, firstSegments, positions } = basis;
  const extent = lastExtentWhere(
    basis,
    first,
    (at) => files[at] === files[first] && (offsets[at] ?? 0) <= offset,
  );
  const within = Math.max(0, Math.floor((offset - (offsets[extent] ?? 0)) / SEGMENT_BYTES));
  return Math.min((firstSegments[extent] ?? 0) + within, (firstSegments[extent + 1] ?? positions.length) - 1);
}

/** Returns the position of the anchor with this fingerprint that is closest to the segment `near`, or null. */
export function findAnchor(
  basis: Basis,
  fingerprint: number,
  near: number,
): (OldPosition & { readonly segment: number }) | null {
  const { files, offsets, firstSegments, positions } = basis;
  const segment = findSegment(basis.keys, fingerprint, near);
  if (segment === null) return null;
  const extent = lastExtentWhere(basis, 0, (at) => (firstSegments[at] ?? 0) <= segment);
  const start = (offsets[extent] ?? 0) + (segment - (firstSegments[extent] ?? 0)) * SEGMENT_BYTES;
  return { file: files[extent] as ByteString, offset: start + (positions[segment] ?? 0), segment };
}

/** Finds, by binary search, the end of the run of extents after `first` that satisfy `holds`. */
function lastExtentWhere({ files }: Basis, first: number, holds: (extent: number) => boolean): number {
  return partitionPoint(first + 1, files.length, holds) - 1;
}
