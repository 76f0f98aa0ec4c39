/**
 * Detects sequential reads and predicts which blocks an application will read next.
 *
 * The files of a directory are adjacent in the index, so reading one file after another, as `grep -r` does, also counts
 * as sequential. The read-ahead window is at most a quarter of the blocks read so far, so an application that reads
 * little causes little extra traffic.
 */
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
type Run = { blocksRead: number; next: number; prefetchedTo: number; files: number; end: number };

const AHEAD_MAX = 256; // 256 blocks are 8 MiB.
const RUNS_MAX = 64; // Number of concurrent sequential readers that we track.
const SLACK = 32; // Tolerated gap in blocks, because Linux issues several reads at once and in any order.
/** Read-ahead crosses a file boundary only after this many consecutive files have been read. */
const FILES_MIN = 4;

/** @param blocks  the number of blocks in the whole version */
export function createReadAhead(blocks: number): ReadAhead {
  /** Streams in LRU order, with the most recently read last. */
  const runs: Run[] = [];
  return {
    next(first, count, end) {
      const behind = first + count;
      const at = runs.findLastIndex((run) =>
        end === run.end ? Math.abs(first - run.next) <= SLACK : first === run.end,
      );
      const [run] = at < 0 ? [] : runs.splice(at, 1);
      if (run === undefined) {
        runs.push({ blocksRead: count, next: behind, prefetchedTo: behind, files: 1, end });
        if (runs.length > RUNS_MAX) runs.shift();
        return null;
      }
      runs.push(run);
      run.blocksRead += count;
      if (end > run.end) {
        run.files += 1;
        run.end = end;
      }
      run.next = Math.max(run.next, behind);
      const limit = run.files < FILES_MIN ? end : blocks;
      const window = Math.min(AHEAD_MAX, run.blocksRead >> 2);
      const from = Math.max(run.prefetchedTo, run.next);
      const to = Math.min(limit, run.next + window);
      // Prefetch in large batches, because one request per block would be slower.
      if (to <= from || (to < limit && to - from < window / 2)) return null;
      run.prefetchedTo = to;
      return { first: from, count: to - from };
    },
  };
}
