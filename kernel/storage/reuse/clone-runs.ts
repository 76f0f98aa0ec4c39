/**
 * Clones runs of blocks into a staged file, on a file system that can share extents between files (reflinks).
 *
 * A clone is the same data on disk, so it is trusted where a hard link is: if the verified-file cache has a record of the
 * source both before and after the cloning. Any other clone must be read and verified in the stage.
 *
 * A file system clones only whole blocks of its own, which may be larger than ours, such as 128 KiB on ZFS.
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import type { CloneMode } from "../disk-requests.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, cloneRange, orElse, stat } from "../io/syscalls.ts";
import { writeVerifiedRanges } from "../staging/block-io.ts";
import { type BlockRun, rangeOfRun, splitRuns } from "../../core/index/blocks/block-runs.ts";
import { type StagedEntry, usingStagedFile } from "./copy-runs.ts";
import { inspectOpenFile } from "./verified-files.ts";
import { sizeOf } from "../../core/index/accessors.ts";

/** The largest range of one call. Its time grows with the number of extents, of which each block may be one. */
const CLONE_BYTES_MAX = 32 * 1024 * 1024;

/** An open file of a committed image. */
type CloneSource = { readonly file: Handle; readonly index: PackedIndex; readonly entry: number };

export type ClonedRuns = { readonly runs: readonly BlockRun[]; readonly isTrusted: boolean };

/** Stops at the first range that cannot be cloned, for whatever reason. The caller copies the remaining blocks. */
export function* cloneRuns(
  source: CloneSource,
  staged: StagedEntry,
  runs: readonly BlockRun[],
  mode: CloneMode,
): StorageRoutine<ClonedRuns> {
  const wasRecorded = mode === "trust" && (yield* isRecorded(source));
  const { alignment = 1, size } = (yield* orElse(null, stat(source.file))) ?? { size: 0 };
  const aligned = runs.flatMap((run) => alignRun(staged, run, alignment, size) ?? []);
  const cloned: BlockRun[] = [];
  yield* usingStagedFile(staged, true, function* (file) {
    for (const run of splitRuns(staged.index, aligned, Math.max(alignment, CLONE_BYTES_MAX))) {
      const { offset, length } = rangeOfRun(staged.index, run);
      if ((yield* orElse(null, cloneRange(file, offset, source.file, run.sourceOffset, length))) === null)
        break;
      cloned.push(run);
      yield* checkpoint();
    }
    yield* writeVerifiedRanges(file, []);
  });
  return { runs: cloned, isTrusted: wasRecorded && cloned.length > 0 && (yield* isRecorded(source)) };
}

/** Shrinks a run to whole blocks of the file system. Only the end of both files may be a partial one. */
function alignRun(
  { index, entry }: StagedEntry,
  run: BlockRun,
  alignment: number,
  sourceBytes: number,
): BlockRun | null {
  const { blockBytes } = index;
  if (alignment <= blockBytes || alignment % blockBytes !== 0) return run;
  const { offset, length } = rangeOfRun(index, run);
  if ((offset - run.sourceOffset) % alignment !== 0) return null;
  const isTail = offset + length === sizeOf(index, entry) && run.sourceOffset + length === sourceBytes;
  const start = Math.ceil(offset / alignment) * alignment;
  const end = isTail ? offset + length : Math.floor((offset + length) / alignment) * alignment;
  if (end <= start) return null;
  const [skipped, count] = [start - offset, Math.ceil((end - start) / blockBytes)];
  return { block: run.block + skipped / blockBytes, count, sourceOffset: run.sourceOffset + skipped };
}

function* isRecorded({ file, index, entry }: CloneSource): StorageRoutine<boolean> {
  return (yield* inspectOpenFile(file, index, entry))?.files[0]?.isVerified === true;
}
