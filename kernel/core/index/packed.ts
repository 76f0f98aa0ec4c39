/**
 * The in-memory form of an index: a struct of typed arrays.
 *
 * The arrays can be transferred between threads without copying. With no per-entry objects and 32 bytes per block hash,
 * the index of a 100 GB image (3.3 million blocks) fits into 150 MB. A path is stored as a directory number and a base
 * name, because full paths could expand an index of a few megabytes to gigabytes.
 *
 * Entries are in index order: `/` first, and each directory followed by its files and links and then by its
 * subdirectories.
 */
import type { ImageId } from "../model/ids.ts";
import type { ByteString } from "../base/text.ts";

/** The default block size, and the only one of ciruela 0.6.12. */
export const BLOCK_BYTES = 32_768;
/** The block size of the `large-blocks` feature. See `block-size.ts`. */
export const LARGE_BLOCK_BYTES = 1_048_576;

/** Size of a block's weak checksum (see `sum_blocks` in `io/syscall-types.ts`). */
export const WEAK_CHECKSUM_BYTES = 8;

/** Size of an encoded modification time: milliseconds since the Unix epoch, little-endian. */
export const MTIME_BYTES = 8;

export const KIND_DIRECTORY = 0;
export const KIND_FILE = 1;
export const KIND_EXECUTABLE = 2;
export const KIND_LINK = 3;
export type EntryKind = typeof KIND_DIRECTORY | typeof KIND_FILE | typeof KIND_EXECUTABLE | typeof KIND_LINK;

export type HashName = "blake2b/256" | "sha512/256";

export type PackedIndex = {
  readonly image: ImageId;
  readonly hashName: HashName;
  readonly blockBytes: number;
  /** Size of the serialised index, in bytes. */
  readonly textBytes: number;
  readonly entryCount: number;
  readonly blockCount: number;
  /** Sum of all file sizes. */
  readonly totalBytes: number;
  /** `EntryKind` of each entry. */
  readonly kinds: Uint8Array<ArrayBuffer>;
  /** The unescaped absolute paths of all directories, concatenated. The root's path is empty. */
  readonly directories: Uint8Array<ArrayBuffer>;
  /** Start offset of each path in `directories`, plus a final end offset. */
  readonly directoryStarts: Uint32Array<ArrayBuffer>;
  /**
   * For each entry, the directory number of the directory that contains it. For an entry that is itself a directory,
   * its own directory number.
   */
  readonly directoryOf: Uint32Array<ArrayBuffer>;
  /** The unescaped base names of all files and links, concatenated. */
  readonly names: Uint8Array<ArrayBuffer>;
  /** Start offset of each entry's name in `names`, plus a final end offset. Directories have empty names. */
  readonly nameStarts: Uint32Array<ArrayBuffer>;
  /** The unescaped targets of all links, concatenated. */
  readonly targets: Uint8Array<ArrayBuffer>;
  /**
   * Start offset of each entry's link target in `targets`, plus a final end offset. Only links have non-empty targets.
   */
  readonly targetStarts: Uint32Array<ArrayBuffer>;
  /** The size of each file in bytes, and 0 for directories and links. */
  readonly sizes: Float64Array<ArrayBuffer>;
  /**
   * The first block number of each entry, plus a final end: entry `i` has blocks
   * `[firstBlocks[i], firstBlocks[i + 1])`.
   */
  readonly firstBlocks: Uint32Array<ArrayBuffer>;
  /** The hashes of all blocks, concatenated, at 32 bytes each. */
  readonly hashes: Uint8Array<ArrayBuffer>;
};

/** A single index entry, unpacked into an object. */
export type IndexEntry =
  | { readonly kind: "directory"; readonly path: ByteString }
  | { readonly kind: "file"; readonly path: ByteString; readonly executable: boolean; readonly size: number }
  | { readonly kind: "link"; readonly path: ByteString; readonly target: ByteString };
