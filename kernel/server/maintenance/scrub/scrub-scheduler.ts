/**
 * Scrub scheduler: decides when each image is compared with its index, so that disk corruption is found before a client
 * needs the image.
 *
 *   idle -> compare an image's file names -> verify its blocks, some per round -> next image -> ... -> idle
 *                  \______________________________`-> suspect: damaged or unreadable
 *
 * A suspect is scrubbed again periodically, until it passes or the code that repairs or removes it clears it. A
 * re-uploaded image that is too large to verify while its uploader waits also becomes a suspect. Suspects alternate
 * with the regular pass, so that a failing disk cannot starve other images. Images in one base directory may share
 * files, so damage in one causes all to be scrubbed again. After an unclean shutdown, the first pass starts
 * immediately.
 *
 * A commit may read only the changed files. The scrub of a path with a download in progress is therefore postponed,
 * and resumes at the same file in the next version.
 *
 * Scrubbing issues at most one disk request per gossip round, which leaves most of the disk bandwidth to uploads. Only
 * unidentified trees are read without a pause, one request at a time.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { basesOf, getEntry, pathsIn, setTreeState } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { type ImageId, type MonoMs, parentOf, type VPath } from "../../../core/model/ids.ts";
import { cachedIndex } from "../../../core/index/cache.ts";
import { type PackedIndex, BLOCK_BYTES } from "../../../core/index/packed.ts";
import { updateDamageProblem } from "../../monitoring/problems/image-problems.ts";
import { expectedVersionAt, imageFor, isUnverifiedAt, versionFor } from "../../state/path-state.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { blockAtCursor, scrubCursorAt } from "../../state/maintenance/scrub-cursor.ts";
import {
  type ScrubProgress,
  rescheduleScrub,
  type ScrubState,
  type SuspectImage,
} from "../../state/maintenance/scrub.ts";
import { isOnUnmountedVolume } from "./unmounted-volumes.ts";
import { reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import type { DiskValue, OtherRoot } from "../../../storage/disk-results.ts";
import { endOfBlockRange } from "../../../core/index/block-size.ts";

export type ScrubTask =
  | { readonly kind: "shape"; readonly path: VPath; readonly image: ImageId }
  | {
      readonly kind: "blocks";
      readonly path: VPath;
      readonly index: PackedIndex;
      readonly from: number;
      readonly end: number;
    };

export type ScrubReadResult =
  | Extract<DiskValue, { kind: "shape" }>
  | { readonly kind: "blocks"; readonly wrong: string | null; readonly otherRoot?: OtherRoot }
  | { readonly kind: "no_index"; readonly wrong: string; readonly detail: string }
  /** The read failed, so the image's condition is unknown. */
  | { readonly kind: "failed"; readonly problem: Problem | null };

/** Maximum number of suspect images remembered, unless known to be damaged. The next scrub pass finds any others. */
export const SUSPECTS_MAX = 1_000;
/**
 * Time budget for verifying one block, equivalent to 8 MiB/s. It limits the average rate at which re-uploaded images
 * are verified.
 */
const MS_PER_BLOCK = 4;
/**
 * Verifying this many blocks of small files counts as verifying one full block. A 64 MiB budget thus covers about
 * 20,000 small files.
 */
const SMALL_BLOCKS_PER_BLOCK = 10;

/** An unidentified tree confirms nothing, and may fail the probe, so a read that has failed is soon repeated. */
const UNVERIFIED_RETRY_MS = 30_000;

/** The repair takes seconds, so its problem must last until an operator has seen it. */
const PRIVATE_FILE_PROBLEM_MS = 24 * 3_600_000;

/** Returns the next scrub read, or null if there is nothing to do. */
export function nextScrubTask(node: NodeState): ScrubTask | null {
  const state = node.scrub;
  if (state.isReadInFlight) return null;
  if (state.current !== null && imageFor(node, state.current.path, "scrub") !== state.current.image) {
    postpone(node, state.current);
    state.current = null;
  }
  state.current ??= pickNextImage(node);
  if (state.current === null) return null;
  state.isReadInFlight = true;
  return scrubTaskOf(node, state.current);
}

export function scrubTaskOf(node: NodeState, { path, image, index, from }: ScrubProgress): ScrubTask {
  if (index === null) return { kind: "shape", path, image };
  const end = endOfBlockRange(index, from, node.config.limits.scrubBlocks);
  return { kind: "blocks", path, index, from, end };
}

function pickNextImage(node: NodeState): ScrubProgress | null {
  const first = node.scrub.wasSuspect ? nextInPass(node) : nextSuspect(node);
  if (first !== null) {
    node.scrub.wasSuspect = !node.scrub.wasSuspect;
    return first;
  }
  return node.scrub.wasSuspect ? nextSuspect(node) : nextInPass(node);
}

function nextSuspect(node: NodeState): ScrubProgress | null {
  for (const [path, suspect] of node.scrub.damaged) {
    if (suspect.at > node.now.mono) continue;
    const progress = newProgressFor(node, path);
    // A busy path stays due, unless a repair will settle the question.
    if (progress !== null || suspect.needsRepair) suspect.at = nextSuspectScrubAt(node);
    if (progress !== null) return progress;
  }
  return null;
}

function nextInPass(node: NodeState): ScrubProgress | null {
  const state = node.scrub;
  const resumed = nextPostponed(node);
  if (resumed !== null) return resumed;
  if (state.images.length === 0 && state.bases.length === 0 && node.now.mono >= state.nextAt) {
    state.nextAt = (node.now.mono + node.config.limits.scrubEveryMs) as MonoMs;
    state.repeatedBase = null;
    state.bases = basesOf(node.catalog).toReversed();
  }
  for (;;) {
    const path = state.images.pop();
    if (path === undefined) {
      const base = state.bases.pop();
      if (base === undefined) return null;
      state.images = pathsIn(node.catalog, base).toReversed();
      continue;
    }
    if (state.damaged.has(path)) continue; // suspects have their own schedule
    const progress = newProgressFor(node, path);
    if (progress !== null) return progress;
    if (!state.postponed.has(path)) state.postponed.set(path, null);
  }
}

function postpone(node: NodeState, { path, index, from, cursor }: ScrubProgress): void {
  if (node.scrub.damaged.has(path)) return;
  node.scrub.postponed.set(path, index === null ? (cursor ?? null) : scrubCursorAt(index, from));
}

/**
 * Resumes a postponed scrub whose path is idle again. File names are compared again only if the index must be reloaded.
 */
function nextPostponed(node: NodeState): ScrubProgress | null {
  for (const [path, cursor] of node.scrub.postponed) {
    const progress = newProgressFor(node, path);
    if (progress !== null || getEntry(node.catalog, path).committed === null)
      node.scrub.postponed.delete(path);
    if (progress === null) continue;
    if (cursor === null) return progress;
    const index = cachedIndex(node.serving.indexes, progress.image);
    if (index === null) return { ...progress, cursor };
    const from = blockAtCursor(index, cursor);
    if (from < index.blockCount) return { ...progress, index, from };
  }
  return null;
}

function newProgressFor(node: NodeState, path: VPath): ScrubProgress | null {
  const image = imageFor(node, path, "scrub");
  return image === null || isOnUnmountedVolume(node, path) ? null : { path, image, index: null, from: 0 };
}

/** Applies the result of the last scrub read. */
export function applyScrubResult(node: NodeState, result: ScrubReadResult): void {
  const state = node.scrub;
  const { current } = state;
  state.isReadInFlight = false;
  state.current = null;
  if (current === null) return;
  const { path, image } = current;
  if (imageFor(node, path, "scrub") !== image) {
    // The image at the path changed during the scrub read. Trust the result if it found no damage. Otherwise read the
    // range again, because the new version may explain the mismatch.
    const isIntact = result.kind !== "failed" && result.wrong === null;
    const remaining = isIntact ? advanceProgress(node, current, result) : current;
    if (remaining !== null) postpone(node, remaining);
    return;
  }
  if (result.kind === "failed") return markSuspect(node, path, result.problem);
  if (result.wrong !== null) return markDamaged(node, path, { ...result, wrong: result.wrong });
  state.current = advanceProgress(node, current, result);
  if (state.current !== null) return;
  state.damaged.delete(path);
  setTreeState(node.catalog, path, "as_recorded");
  updateDamageProblem(node, path);
}

/** Advances the scrub position after a successful read. Returns null at the end of the image. */
function advanceProgress(
  node: NodeState,
  current: ScrubProgress,
  result: ScrubReadResult,
): ScrubProgress | null {
  const { path, image, cursor } = current;
  const index = result.kind === "shape" ? result.index : current.index;
  if (index === null) return null;
  const first = cursor === undefined ? 0 : blockAtCursor(index, cursor);
  const from =
    result.kind === "shape" ? first : endOfBlockRange(index, current.from, node.config.limits.scrubBlocks);
  return from < index.blockCount ? { path, image, index, from } : null;
}

type Damage = {
  readonly wrong: string;
  readonly detail?: string;
  readonly isFromHook?: true;
  readonly privateFile?: string;
  readonly otherRoot?: OtherRoot;
};

/** Records damage in the committed copy. The repair loop (`repairs.ts`) then downloads it again. */
export function markDamaged(node: NodeState, path: VPath, damage: Damage): void {
  const { wrong, detail = "", isFromHook, privateFile, otherRoot } = damage;
  const image = expectedVersionAt(node, path)?.image;
  const known = node.scrub.damaged.get(path);
  if (image === undefined) return;
  if (otherRoot !== undefined && hasChangedSinceStart(node, path, otherRoot))
    setTreeState(node.catalog, path, "unidentified");
  if (!known?.isDamaged) logEvent(node, "image_damaged", { path, image, what: wrong, detail });
  if (privateFile !== undefined) {
    const problem = problemOf("private_file_reset", { detail: privateFile });
    reportExpiringProblem(node, `permissions of ${path}`, problem, PRIVATE_FILE_PROBLEM_MS);
  }
  // Keep the first message, unless this finding names the cause.
  const kept = known?.isDamaged && isFromHook === undefined ? known.problem : null;
  setSuspect(node, path, {
    isDamaged: true,
    needsRepair: true,
    problem: kept ?? problemOf(isFromHook ? "hook_modified_files" : "version_damaged", { detail: wrong }),
  });
}

/** Handles a tree that is neither the committed nor the pending image, as if another program has changed it meanwhile. */
export function distrustTree(node: NodeState, path: VPath): void {
  if (versionFor(node, path, "hold") === null) return;
  setTreeState(node.catalog, path, "unidentified");
  markDamaged(node, path, { wrong: "its directory changed during a failed switch" });
}

/** Start-up has dealt with an earlier change. If the tree has passed its verification since, the damage is bit rot. */
function hasChangedSinceStart({ catalog }: NodeState, path: VPath, { modifiedMs }: OtherRoot): boolean {
  return modifiedMs === null || modifiedMs !== sparseMetadataAt(catalog.sparse, path).foundRootMs;
}

function markSuspect(node: NodeState, path: VPath, problem: Problem | null): void {
  const known = node.scrub.damaged.get(path);
  if (known === undefined && node.scrub.damaged.size >= SUSPECTS_MAX) return;
  setSuspect(node, path, known?.isDamaged ? known : { isDamaged: false, needsRepair: false, problem });
}

export function setSuspect(node: NodeState, path: VPath, suspect: Omit<SuspectImage, "at">): void {
  if (suspect.isDamaged && !node.scrub.damaged.get(path)?.isDamaged) rescrubSiblings(node.scrub, path);
  node.scrub.postponed.delete(path); // a suspect is scrubbed from the beginning
  const isUrgent = !suspect.isDamaged && isUnverifiedAt(node, path);
  const at = Math.min(nextSuspectScrubAt(node), isUrgent ? node.now.mono + UNVERIFIED_RETRY_MS : Infinity);
  node.scrub.damaged.set(path, { ...suspect, at: at as MonoMs });
  updateDamageProblem(node, path);
}

/** Returns the time at which a suspect image is scrubbed again. */
function nextSuspectScrubAt({ now, config }: NodeState): MonoMs {
  return (now.mono + config.limits.scrubAfterMs) as MonoMs;
}

/**
 * Scrubs a damaged image's base directory again, once per pass, because images that already passed may share the
 * damaged file.
 */
function rescrubSiblings(state: ScrubState, path: VPath): void {
  const base = parentOf(path);
  if (base === null || base === state.repeatedBase) return;
  state.repeatedBase = base;
  if (!state.bases.includes(base)) state.bases.push(base);
}

/**
 * Returns true if a re-uploaded image's blocks should be verified while the uploader waits, which requires a small
 * image and an unused rate budget. Otherwise schedules a priority scrub, though not for each of many repeated uploads.
 */
export function tryVerifyInline(node: NodeState, path: VPath, index: PackedIndex): boolean {
  if (index.blockCount === 0) return false;
  if (isUnverifiedAt(node, path)) return true; // This happens once, so it needs no budget.
  const blocks = Math.ceil(
    Math.max(index.totalBytes / BLOCK_BYTES, index.blockCount / SMALL_BLOCKS_PER_BLOCK),
  );
  const { readAtOnceBlocks } = node.config.limits;
  const from = Math.max(node.scrub.inlineBusyUntil, node.now.mono);
  if (blocks <= readAtOnceBlocks && from - node.now.mono <= readAtOnceBlocks * MS_PER_BLOCK) {
    node.scrub.inlineBusyUntil = (from + blocks * MS_PER_BLOCK) as MonoMs;
    return true;
  }
  scrubSoon(node, path);
  return false;
}

/** Handles a block or index that could not be served. A scrub decides, since the error may be transient. */
export function noteFailedRead(node: NodeState, path: VPath, image: ImageId): void {
  if (imageFor(node, path, "scrub") === image) scrubSoon(node, path);
}

/** Scrubs a path ahead of its turn. A cooldown keeps requests from making the server read it continuously. */
export function scrubSoon(node: NodeState, path: VPath): void {
  const state = node.scrub;
  for (const [each, until] of state.priorityCooldowns)
    if (until <= node.now.mono) state.priorityCooldowns.delete(each);
  if (state.priorityCooldowns.has(path) || state.priorityCooldowns.size >= SUSPECTS_MAX) return;
  state.priorityCooldowns.set(path, nextSuspectScrubAt(node));
  if (!state.damaged.has(path)) markSuspect(node, path, null);
  rescheduleScrub(state, path, node.now.mono);
}
