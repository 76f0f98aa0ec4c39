/**
 * Detects sequential reads and predicts which blocks an application will read next.
 *
 * The files of a directory are adjacent in the index, so reading one file after another, as `grep -r` does, also counts
 * as sequential. The read-ahead window is at most a quarter of the blocks read so far, so an application that reads
 * little causes little extra traffic.
 */
import { blockLimitOf } from "../../../kernel/core/index/block-size.ts";
import { BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";

export type ReadAhead = {
  /**
   * Records a read, and returns the blocks to prefetch, if any.
   * @param end  the number of the block after the file's last block
   */
  next(first: number, count: number, end: number): { readonly first: number; readonly count: number } | null;
};

/**
 * A sequential read stream. `files` counts the files that it has covered, and `end` is the end block of the latest
 * file.
 */
type ReadStream = { blocksRead: number; next: number; prefetchedTo: number; files: number; end: number };

const WINDOW_BLOCKS_MAX = 256; // 256 blocks are 8 MiB.
const STREAMS_MAX = 64; // Number of concurrent sequential readers that we track.
const REORDER_BLOCKS_MAX = 32; // Tolerated gap in blocks, because Linux issues several reads at once and in any order.
/** Read-ahead crosses a file boundary only after this many consecutive files have been read. */
const FILES_MIN = 4;

/**
 * @param blocks  the number of blocks in the whole version
 * @param blockBytes  their size
 */
export function createReadAhead(blocks: number, blockBytes = BLOCK_BYTES): ReadAhead {
  const windowMax = blockLimitOf({ blockBytes }, WINDOW_BLOCKS_MAX);
  const reorderMax = blockLimitOf({ blockBytes }, REORDER_BLOCKS_MAX);
  /** The sequential reads that we are tracking, with the most recently active last. */
  const streams: ReadStream[] = [];
  return {
    next(first, count, end) {
      const readEnd = first + count;
      const at = streams.findLastIndex((stream) =>
        end === stream.end ? Math.abs(first - stream.next) <= reorderMax : first === stream.end,
      );
      const [stream] = at < 0 ? [] : streams.splice(at, 1);
      if (stream === undefined) {
        streams.push({ blocksRead: count, next: readEnd, prefetchedTo: readEnd, files: 1, end });
        if (streams.length > STREAMS_MAX) streams.shift();
        return null;
      }
      streams.push(stream);
      // Several reads of a large block count once.
      stream.blocksRead += blockBytes === BLOCK_BYTES ? count : Math.max(0, readEnd - stream.next);
      if (end > stream.end) {
        stream.files += 1;
        stream.end = end;
      }
      stream.next = Math.max(stream.next, readEnd);
      const limit = stream.files < FILES_MIN ? end : blocks;
      const window = Math.min(windowMax, stream.blocksRead >> 2);
      const from = Math.max(stream.prefetchedTo, stream.next);
      const to = Math.min(limit, stream.next + window);
      // Prefetch in large batches, because one request per block would be slower.
      if (to <= from || (to < limit && to - from < window / 2)) return null;
      stream.prefetchedTo = to;
      return { first: from, count: to - from };
    },
  };
}
