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
 * Scrubbing issues at most one disk request per gossip round, which leaves most of the disk bandwidth to uploads.
 */
import { basesOf, getEntry, idleImageAt, pathsIn } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { type ImageId, type MonoMs, parentOf, type VPath } from "../../../core/model/ids.ts";
import { cachedIndex } from "../../../core/index/cache.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { NodeState } from "../../state/node-state.ts";
import { blockAtCursor, scrubCursorAt } from "../../state/maintenance/scrub-cursor.ts";
import { type ScrubProgress, rescheduleScrub, type ScrubState } from "../../state/maintenance/scrub.ts";
import { isOnUnmountedVolume } from "./unmounted-volumes.ts";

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
  | { readonly kind: "shape"; readonly wrong: string | null; readonly index: PackedIndex }
  | { readonly kind: "blocks"; readonly wrong: string | null }
  | { readonly kind: "no_index" }
  /** The read failed, so the image's condition is unknown. */
  | { readonly kind: "failed" };

export type ScrubFinding = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly verdict: { readonly kind: "whole" } | ImageDamage | { readonly kind: "unread" };
};
/** Damage found in an image. `isNew` is true if the image was not already known to be damaged. */
export type ImageDamage = { readonly kind: "wrong"; readonly what: string; readonly isNew: boolean };

/** Maximum number of suspect images remembered. Any others are found again by the next scrub pass. */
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

/** Returns the next scrub read, or null if there is nothing to do. Called once per gossip round. */
export function nextScrubTask(node: NodeState): ScrubTask | null {
  const state = node.scrub;
  if (state.isReadInFlight) return null;
  if (state.current !== null && scrubbableImageAt(node, state.current.path) !== state.current.image) {
    postpone(node, state.current);
    state.current = null;
  }
  state.current ??= pickNextImage(node);
  if (state.current === null) return null;
  state.isReadInFlight = true;
  const { path, image, index, from } = state.current;
  if (index === null) return { kind: "shape", path, image };
  const end = Math.min(from + node.config.limits.scrubBlocks, index.blockCount);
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
    node.scrub.damaged.set(path, { ...suspect, at: nextSuspectScrubAt(node) });
    const progress = newProgressFor(node, path);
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
  const image = scrubbableImageAt(node, path);
  return image === null || isOnUnmountedVolume(node, path) ? null : { path, image, index: null, from: 0 };
}

/** Returns the live image at a path if no upload or removal is about to change it, and otherwise null. */
export function scrubbableImageAt(node: NodeState, path: VPath): ImageId | null {
  const isServed = directoryAt(node.config, path) !== undefined;
  return isServed && !node.admission.queues.has(path) ? idleImageAt(node.catalog, path) : null;
}

/**
 * Applies the result of the last scrub read.
 *
 * @returns The verdict on the image, or null if its scrub is unfinished or it was replaced in the meantime.
 */
export function applyScrubResult(node: NodeState, result: ScrubReadResult): ScrubFinding | null {
  const state = node.scrub;
  const { current } = state;
  state.isReadInFlight = false;
  state.current = null;
  if (current === null) return null;
  const { path, image } = current;
  if (scrubbableImageAt(node, path) !== image) {
    // The image at the path changed during the scrub read. Trust the result if it found no damage. Otherwise read the
    // range again, because the new version may explain the mismatch.
    const isIntact = result.kind !== "failed" && damageIn(result) === null;
    const remaining = isIntact ? advanceProgress(node, current, result) : current;
    if (remaining !== null) postpone(node, remaining);
    return null;
  }
  if (result.kind === "failed") {
    markSuspect(node, path, state.damaged.get(path)?.isDamaged ?? false);
    return { path, image, verdict: { kind: "unread" } };
  }
  const what = damageIn(result);
  if (what !== null) return { path, image, verdict: markDamaged(node, path, what) };
  state.current = advanceProgress(node, current, result);
  if (state.current !== null) return null;
  state.damaged.delete(path);
  state.unidentified.delete(path);
  return { path, image, verdict: { kind: "whole" } };
}

/** Advances the scrub position after a successful read. Returns null at the end of the image. */
function advanceProgress(
  node: NodeState,
  current: ScrubProgress,
  result: ScrubReadResult,
): ScrubProgress | null {
  const { path, image, cursor } = current;
  const index = result.kind === "shape" ? result.index : current.index;
  const first = index === null || cursor === undefined ? 0 : blockAtCursor(index, cursor);
  const from = result.kind === "shape" ? first : current.from + node.config.limits.scrubBlocks;
  return index !== null && from < index.blockCount ? { path, image, index, from } : null;
}

export function damageIn(result: Exclude<ScrubReadResult, { kind: "failed" }>): string | null {
  return result.kind === "no_index" ? "its index is missing" : result.wrong;
}

/** Marks an image as damaged. Called after a scrub read, and by other code that detects damage. */
export function markDamaged(node: NodeState, path: VPath, what: string): ImageDamage {
  const isNew = node.scrub.damaged.get(path)?.isDamaged !== true;
  markSuspect(node, path, true);
  if (isNew) rescrubSiblings(node.scrub, path);
  return { kind: "wrong", what, isNew };
}

function markSuspect(node: NodeState, path: VPath, isDamaged: boolean): void {
  if (!node.scrub.damaged.has(path) && node.scrub.damaged.size >= SUSPECTS_MAX) return;
  node.scrub.postponed.delete(path); // a suspect is scrubbed from the beginning
  node.scrub.damaged.set(path, { at: nextSuspectScrubAt(node), isDamaged });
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
  const blocks = Math.ceil(
    Math.max(index.totalBytes / index.blockBytes, index.blockCount / SMALL_BLOCKS_PER_BLOCK),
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

/** Scrubs a path ahead of its turn. A cooldown keeps requests from making the server read it continuously. */
export function scrubSoon(node: NodeState, path: VPath): void {
  const state = node.scrub;
  for (const [each, until] of state.priorityCooldowns)
    if (until <= node.now.mono) state.priorityCooldowns.delete(each);
  if (state.priorityCooldowns.has(path) || state.priorityCooldowns.size >= SUSPECTS_MAX) return;
  state.priorityCooldowns.set(path, nextSuspectScrubAt(node));
  if (!state.damaged.has(path)) markSuspect(node, path, false);
  rescheduleScrub(state, path, node.now.mono);
}
