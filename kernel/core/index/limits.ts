/** Size limits for indexes, which are untrusted input. */

/**
 * Maximum size of an index. It equals the frame limit of ciruela 0.6.12, so that implementation never has a larger one.
 */
export const INDEX_BYTES_MAX = 101 * 1024 * 1024;
/** Maximum number of entries. At about 70 bytes per line, more would exceed `INDEX_BYTES_MAX` anyway. */
export const ENTRIES_MAX = 2_000_000;
/**
 * Maximum number of blocks in an image: about 53 GB, or 1.7 TB with large blocks. Each block takes 65 bytes of the index: a
 * space and 64 hex digits.
 */
export const BLOCKS_MAX = Math.floor(INDEX_BYTES_MAX / 65);
/** NAME_MAX of Linux file systems. */
export const NAME_BYTES_MAX = 255;
/** Maximum path length: Linux's PATH_MAX, minus an allowance for the base directory's own path. */
export const PATH_BYTES_MAX = 3_072;
/** Maximum directory depth, so that recursive tools such as `cp -r` and `find` can handle the tree. */
export const DEPTH_MAX = 256;
/** Maximum length of a link target. symlink(2) rejects targets that exceed PATH_MAX. */
export const TARGET_BYTES_MAX = 4_095;
/** Maximum file size: the largest integer that a JavaScript number represents exactly. */
export const FILE_BYTES_MAX = Number.MAX_SAFE_INTEGER;
