/**
 * Fills the changed files of a stage with the blocks that similar local files have.
 *
 *   small file   copied while the stage is prepared
 *   large file   cloned if possible; otherwise left to `copy_runs` requests, which run on several threads
 *
 * Deferred blocks count as stored until `reportDeferredRuns`, so that no later step looks for them again.
 */
import { pathOf, sizeOf } from "../../core/index/accessors.ts";
import { copyShiftedTail } from "../deltas/copy-shifted-tail.ts";
import type { CloneMode, LocalFile, RunCopy } from "../disk-requests.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, orElse, using } from "../io/syscalls.ts";
import { clearStored, isFileComplete, setStored } from "../staging/block-bitmap.ts";
import {
  type BlockRun,
  findRuns,
  groupRuns,
  isLargeFile,
  markReused,
  rangeOfRun,
} from "../../core/index/blocks/block-runs.ts";
import { cloneRuns } from "./clone-runs.ts";
import { copyRuns, openLocalFile } from "./copy-runs.ts";
import type { BlockCopy, ReuseTarget, SourceFile } from "./reuse-local-files.ts";

/** Number of files processed between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;
/** The data of one `copy_runs` request, which takes about 50 ms. An abort or a newer version waits for that. */
const REQUEST_BYTES_MAX = 16 * 1024 * 1024;

/** Clones what large files have in common with their candidates. Returns the clones that have yet to be verified. */
export function* cloneFromSources(
  target: ReuseTarget,
  copies: readonly BlockCopy[],
  mode: CloneMode,
): StorageRoutine<readonly RunCopy[]> {
  const { base, stage, index, prepared } = target;
  const deferred: RunCopy[] = [];
  for (const { entry, candidates } of copies) {
    if (!isLargeFile(sizeOf(index, entry))) continue;
    for (const candidate of candidates) {
      const runs = missingRunsIn(target, entry, candidate);
      if (runs.length === 0) continue;
      const source = { index: candidate.source.index, entry: candidate.entry };
      const cloned = yield* using(
        orElse(null, openLocalFile(base, localFileOf(candidate))),
        function* (file) {
          return file === null
            ? null
            : yield* cloneRuns({ ...source, file }, { stage, index, entry }, runs, mode);
        },
      );
      if (cloned === null) continue;
      if (cloned.runs.length === 0) break;
      const bytes = cloned.runs.reduce((sum, run) => sum + rangeOfRun(index, run).length, 0);
      if (cloned.isTrusted) {
        markReused(index, prepared, cloned.runs);
        prepared.clonedBytes = (prepared.clonedBytes ?? 0) + bytes;
      } else {
        deferred.push(...deferRuns(target, entry, null, cloned.runs));
        prepared.unverifiedBytes = (prepared.unverifiedBytes ?? 0) + bytes;
      }
    }
  }
  return deferred;
}

/** Copies the blocks of small files, and shifted ends. Returns the other copies. */
export function* copyFromSources(
  target: ReuseTarget,
  copies: readonly BlockCopy[],
  shiftedTails: boolean,
): StorageRoutine<readonly RunCopy[]> {
  const { base, stage, index, prepared } = target;
  const deferred: RunCopy[] = [];
  for (const [count, { entry, candidates }] of copies.entries()) {
    if (count % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    for (const candidate of candidates) {
      const runs = missingRunsIn(target, entry, candidate);
      if (runs.length === 0) continue;
      const source = localFileOf(candidate);
      if (isLargeFile(sizeOf(index, entry))) deferred.push(...deferRuns(target, entry, source, runs));
      else markReused(index, prepared, yield* copyRuns(base, source, { stage, index, entry }, runs));
    }
    const [best] = candidates;
    if (!shiftedTails || best === undefined || isFileComplete(index, prepared.stored, entry)) continue;
    const oldSize = sizeOf(best.source.index, best.entry);
    if (oldSize === sizeOf(index, entry)) continue;
    yield* using(orElse(null, openLocalFile(base, localFileOf(best))), function* (old) {
      if (old !== null) yield* copyShiftedTail({ stage, index, prepared }, entry, old, oldSize);
    });
  }
  return deferred;
}

/** Moves the deferred blocks from the stage's bitmap to its list of `runCopies`. */
export function reportDeferredRuns({ prepared }: ReuseTarget, deferred: readonly RunCopy[]): void {
  for (const { runs } of deferred)
    for (const { block, count } of runs) clearStored(prepared.stored, block, block + count);
  if (deferred.length > 0) prepared.runCopies = deferred;
}

function deferRuns(
  { index, prepared }: ReuseTarget,
  entry: number,
  source: LocalFile | null,
  runs: readonly BlockRun[],
): readonly RunCopy[] {
  for (const { block, count } of runs) setStored(prepared.stored, block, block + count);
  return groupRuns(index, runs, REQUEST_BYTES_MAX).map((group) => ({ entry, source, runs: group }));
}

function missingRunsIn(
  { index, prepared }: ReuseTarget,
  entry: number,
  { source, entry: from }: SourceFile,
): readonly BlockRun[] {
  return findRuns(index, entry, source.index, from, prepared.stored);
}

function localFileOf({ source, entry }: SourceFile): LocalFile {
  return { tree: source.tree, file: pathOf(source.index, entry) };
}
