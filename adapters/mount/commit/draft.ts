/**
 * A draft is the snapshot of a mounted directory that `commit` uploads: all current entries, and the location of each
 * file's data.
 */
import type { ByteString } from "../../../kernel/core/base/text.ts";

/**
 * A snapshot of the changed tree. Its entries are sorted in the same order as an index (see
 * `kernel/core/index/packed.ts`).
 */
export type Draft = {
  readonly entries: readonly DraftEntry[];
  readonly isChanged: boolean;
  /**
   * The modes of new and changed entries that other users cannot read locally, but will be able to read on the servers. As in an
   * ordinary upload, entries below a listed directory are omitted.
   */
  readonly privateModes: ReadonlyMap<ByteString, number>;
};

export type DraftEntry =
  | { readonly kind: "directory"; readonly path: ByteString }
  | { readonly kind: "link"; readonly path: ByteString; readonly target: ByteString }
  | {
      readonly kind: "file";
      readonly path: ByteString;
      readonly executable: boolean;
      readonly size: number;
      /**
       * The file in the version that supplies all bytes that are not local, or null if they are zeros. Only its first
       * `size` bytes apply: the file was truncated to that size at some point, so later bytes are zeros.
       */
      readonly base: { readonly entry: number; readonly size: number } | null;
      /**
       * The file's local data file and the byte ranges written to it, sorted and disjoint. Null if the file has no
       * local data.
       */
      readonly local: { readonly file: string; readonly pieces: readonly DataRange[] } | null;
    };

/** A byte range, including `from` and excluding `to`. */
export type DataRange = { readonly from: number; readonly to: number };
