/**
 * Predicts which hard links of a stage its commit will replace with copies, so that their space can be reserved first.
 *
 * A file that is new at its path needs a later modification time (`commit/file-times.ts`), but a file that another image
 * shares must not be modified. `commit/finalise-stage.ts` therefore copies a renamed file, for example. This module must apply
 * the same rule. If the prediction is too low, the commit fails with `copy_unreserved` and the stage is prepared again.
 *
 * Links to the same path of the current version always remain links, so an ordinary update does not examine any file
 * here.
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { firstBlockOf } from "../../core/index/accessors.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { apart, checkpoint, openDirectory, statName, using } from "../io/syscalls.ts";
import { type HiddenTrees, isLinkedOnlyFromHiddenTrees } from "../reuse/restore-retained.ts";
import {
  canStayLinked,
  statPreviousFile,
  openPreviousDirectory,
  type TimeBounds,
} from "../commit/file-times.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import type { PreparedStage } from "./block-bitmap.ts";
import { allocatedBytes } from "./stage-size.ts";

/** Number of files examined between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;

/**
 * Marks a file that was hard-linked during the current `prepare_stage` request, and is therefore counted in
 * `linkedBytes`.
 */
export const LINKED_NOW = 1;
/** Marks a file that was already a hard link when the stage was resumed. */
export const LINKED_EARLIER = 2;

export type CopyPrediction = {
  readonly index: PackedIndex;
  /**
   * For each entry, `LINKED_NOW` or `LINKED_EARLIER` if it is a hard link that may have to be copied, and 0 otherwise.
   */
  readonly candidates: Uint8Array;
  readonly times: TimeBounds;
  /**
   * When restoring a retained version, the earlier trees of this path that are still on disk under temporary names.
   * Otherwise null.
   */
  readonly hidden: HiddenTrees | null;
  readonly prepared: PreparedStage;
};

/**
 * Adds the predicted copies to `prepared.pendingCopies`, and removes them from its link counters.
 * @param current  the tree that the stage replaces
 */
export function predictCopies(
  stage: Handle,
  current: Handle | null,
  prediction: CopyPrediction,
): StorageRoutine<void> {
  return predictIn(stage, current, rootDirectoryOf(prediction.index), prediction);
}

export function hasCandidates(candidates: Uint8Array): boolean {
  return candidates.includes(LINKED_NOW) || candidates.includes(LINKED_EARLIER);
}

function* predictIn(
  dir: Handle,
  current: Handle | null,
  directory: IndexDirectory,
  prediction: CopyPrediction,
): StorageRoutine<void> {
  const { index, candidates, times, hidden } = prediction;
  for (let entry = directory.first; entry < directory.end; entry++) {
    if (candidates[entry] === 0) continue;
    if (entry % FILES_PER_CHECKPOINT === 0) yield* checkpoint();
    const name = entryName(index, entry);
    const file = yield* statName(dir, name);
    if (file.links === 1 || canStayLinked(times, file, yield* statPreviousFile(current, name))) continue;
    if (hidden === null || !(yield* isLinkedOnlyFromHiddenTrees(hidden, index, entry, file)))
      addCopy(prediction, entry, file.size);
  }
  for (const inner of subdirectoriesIn(directory)) {
    if (!hasCandidates(candidates.subarray(inner.first, inner.endBelow))) continue;
    yield* using(openPreviousDirectory(current, inner.name), (old) =>
      using(openDirectory(dir, inner.name), (handle) => apart(predictIn(handle, old, inner, prediction))),
    );
  }
}

function addCopy({ index, candidates, prepared }: CopyPrediction, entry: number, bytes: number): void {
  const blocks = firstBlockOf(index, entry + 1) - firstBlockOf(index, entry);
  const pending = (prepared.pendingCopies ??= { bytes: 0, blocks: 0, diskBytes: 0 });
  prepared.pendingInodes = (prepared.pendingInodes ?? 0) + 1;
  pending.bytes += bytes;
  pending.blocks += blocks;
  pending.diskBytes += allocatedBytes(bytes);
  if (candidates[entry] !== LINKED_NOW) return;
  prepared.linkedBytes -= bytes;
  prepared.linkedBlocks -= blocks;
}
