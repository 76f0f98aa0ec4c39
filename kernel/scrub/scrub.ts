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
 * A path with a download in progress is skipped, because the commit of a small image verifies it anyway. The commit of
 * a large image verifies only the changes, so its scrub is postponed and resumes at the same file in the next version.
 *
 * Scrubbing issues at most one disk request per gossip round, which leaves most of the disk bandwidth to uploads.
 */
import { basesOf, entriesOf, getEntry, resting } from "../catalog/catalog.ts";
import { isInheriting } from "../chores/spares.ts";
import { directoryAt } from "../config.ts";
import { type ImageId, joinVPath, type MonoMs, parentOf, type VPath } from "../ids.ts";
import { cachedIndex } from "../index/cache.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { NodeState } from "../node/state.ts";
import { blockAt, bookmarkAt } from "./bookmark.ts";
import { type Reading, scrubAgainAt, type ScrubState } from "./state.ts";

export type ScrubAsk =
  | { readonly kind: "shape"; readonly path: VPath; readonly image: ImageId }
  | {
      readonly kind: "blocks";
      readonly path: VPath;
      readonly index: PackedIndex;
      readonly from: number;
      readonly end: number;
    };

export type ScrubAnswer =
  | { readonly kind: "shape"; readonly wrong: string | null; readonly index: PackedIndex }
  | { readonly kind: "blocks"; readonly wrong: string | null }
  | { readonly kind: "no_index" }
  /** The read failed, so the image's condition is unknown. */
  | { readonly kind: "failed" };

export type ScrubFound = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly verdict: { readonly kind: "whole" } | Wrong | { readonly kind: "unread" };
};
/** Damage found in an image. `isNew` is true if the image was not already known to be damaged. */
export type Wrong = { readonly kind: "wrong"; readonly what: string; readonly isNew: boolean };

/** Maximum number of suspect images remembered. Any others are found again by the next scrub pass. */
const SUSPECTS_MAX = 1_000;
/** Scrub time per block, equivalent to 8 MiB/s. Verification of repeated uploads stays below this rate on average. */
const BLOCK_MS = 4;
/** Number of small-file blocks that cost as much as one full block. A 64 MiB budget thus covers about 20,000 files. */
const SHORT_PER_BLOCK = 10;

/** Returns the next scrub read, or null if there is nothing to do. Called once per gossip round. */
export function scrubNext(node: NodeState): ScrubAsk | null {
  const state = node.scrub;
  if (state.isReadInFlight) return null;
  if (state.current !== null && restingAt(node, state.current.path) !== state.current.image) {
    postpone(node, state.current);
    state.current = null;
  }
  state.current ??= begin(node);
  if (state.current === null) return null;
  state.isReadInFlight = true;
  const { path, image, index, from } = state.current;
  if (index === null) return { kind: "shape", path, image };
  const end = Math.min(from + node.config.limits.scrubBlocks, index.blockCount);
  return { kind: "blocks", path, index, from, end };
}

function begin(node: NodeState): Reading | null {
  const first = node.scrub.wasSuspect ? nextOfTurn(node) : nextSuspect(node);
  if (first !== null) {
    node.scrub.wasSuspect = !node.scrub.wasSuspect;
    return first;
  }
  return node.scrub.wasSuspect ? nextSuspect(node) : nextOfTurn(node);
}

function nextSuspect(node: NodeState): Reading | null {
  for (const [path, suspect] of node.scrub.damaged) {
    if (suspect.at > node.now.mono) continue;
    node.scrub.damaged.set(path, { ...suspect, at: againAt(node) });
    const reading = readingOf(node, path);
    if (reading !== null) return reading;
  }
  return null;
}

function nextOfTurn(node: NodeState): Reading | null {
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
      state.images = imagesOf(node, base).toReversed();
      continue;
    }
    if (state.damaged.has(path)) continue; // suspects have their own schedule
    const reading = readingOf(node, path);
    if (reading !== null) return reading;
    if (isInheriting(node, path) && !state.postponed.has(path)) state.postponed.set(path, null);
  }
}

function postpone(node: NodeState, { path, index, from, cursor: bookmark }: Reading): void {
  if (!isInheriting(node, path) || node.scrub.damaged.has(path)) return;
  node.scrub.postponed.set(path, index === null ? (bookmark ?? null) : bookmarkAt(index, from));
}

/**
 * Resumes a postponed scrub whose path is idle again. File names are compared again only if the index must be reloaded.
 */
function nextPostponed(node: NodeState): Reading | null {
  for (const [path, bookmark] of node.scrub.postponed) {
    const reading = readingOf(node, path);
    if (reading !== null || getEntry(node.catalog, path).committed === null)
      node.scrub.postponed.delete(path);
    if (reading === null) continue;
    if (bookmark === null) return reading;
    const index = cachedIndex(node.serving.indexes, reading.image);
    if (index === null) return { ...reading, cursor: bookmark };
    const from = blockAt(index, bookmark);
    if (from < index.blockCount) return { ...reading, index, from };
  }
  return null;
}

function readingOf(node: NodeState, path: VPath): Reading | null {
  const image = restingAt(node, path);
  return image === null ? null : { path, image, index: null, from: 0 };
}

function imagesOf({ catalog }: NodeState, base: VPath): readonly VPath[] {
  return entriesOf(catalog, base).flatMap(([name]) => joinVPath(base, name) ?? []);
}

/** Returns the live image at a path if no upload or removal is about to change it, and otherwise null. */
export function restingAt(node: NodeState, path: VPath): ImageId | null {
  const isServed = directoryAt(node.config, path) !== undefined;
  return isServed && !node.admission.queues.has(path) ? resting(node.catalog, path) : null;
}

/**
 * Applies the result of the last scrub read.
 *
 * @returns The verdict on the image, or null if its scrub is unfinished or it was replaced in the meantime.
 */
export function scrubbed(node: NodeState, answer: ScrubAnswer): ScrubFound | null {
  const state = node.scrub;
  const { current } = state;
  state.isReadInFlight = false;
  state.current = null;
  if (current === null) return null;
  const { path, image } = current;
  if (restingAt(node, path) !== image) {
    // The path changed during the read. A match still counts, but a mismatch may be due to the new version, so that
    // range is read again.
    const isRight = answer.kind !== "failed" && wrongIn(answer) === null;
    const rest = isRight ? restOf(node, current, answer) : current;
    if (rest !== null) postpone(node, rest);
    return null;
  }
  if (answer.kind === "failed") {
    suspect(node, path, state.damaged.get(path)?.isDamaged ?? false);
    return { path, image, verdict: { kind: "unread" } };
  }
  const what = wrongIn(answer);
  if (what !== null) return { path, image, verdict: foundWrong(node, path, what) };
  state.current = restOf(node, current, answer);
  if (state.current !== null) return null;
  state.damaged.delete(path);
  state.unidentified.delete(path);
  return { path, image, verdict: { kind: "whole" } };
}

/** Advances the scrub position after a successful read. Returns null at the end of the image. */
function restOf(node: NodeState, current: Reading, answer: ScrubAnswer): Reading | null {
  const { path, image, cursor: bookmark } = current;
  const index = answer.kind === "shape" ? answer.index : current.index;
  const first = index === null || bookmark === undefined ? 0 : blockAt(index, bookmark);
  const from = answer.kind === "shape" ? first : current.from + node.config.limits.scrubBlocks;
  if (index !== null && from < index.blockCount) {
    return { path, image, index, from };
  }
  return null;
}

export function wrongIn(answer: Exclude<ScrubAnswer, { kind: "failed" }>): string | null {
  return answer.kind === "no_index" ? "its index is missing" : answer.wrong;
}

/** Marks an image as damaged. Called after a scrub read, and by other code that detects damage. */
export function foundWrong(node: NodeState, path: VPath, what: string): Wrong {
  const isNews = node.scrub.damaged.get(path)?.isDamaged !== true;
  suspect(node, path, true);
  if (isNews) readOthersAgain(node.scrub, path);
  return { kind: "wrong", what, isNew: isNews };
}

function suspect(node: NodeState, path: VPath, isWrong: boolean): void {
  if (!node.scrub.damaged.has(path) && node.scrub.damaged.size >= SUSPECTS_MAX) return;
  node.scrub.postponed.delete(path); // a suspect is scrubbed from the beginning
  node.scrub.damaged.set(path, { at: againAt(node), isDamaged: isWrong });
}

/** Returns the time at which a suspect image is scrubbed again. */
function againAt({ now, config }: NodeState): MonoMs {
  return (now.mono + config.limits.scrubAfterMs) as MonoMs;
}

/**
 * Scrubs a damaged image's base directory again, once per pass, because images that already passed may share the
 * damaged file.
 */
function readOthersAgain(state: ScrubState, path: VPath): void {
  const base = parentOf(path);
  if (base === null || base === state.repeatedBase) return;
  state.repeatedBase = base;
  if (!state.bases.includes(base)) state.bases.push(base);
}

/**
 * Returns true if a re-uploaded image's blocks should be verified while the uploader waits, which requires a small
 * image and an unused rate budget. Otherwise schedules a priority scrub, though not for each of many repeated uploads.
 */
export function readsAtOnce(node: NodeState, path: VPath, index: PackedIndex): boolean {
  if (index.blockCount === 0) return false;
  const blocks = Math.ceil(Math.max(index.totalBytes / index.blockBytes, index.blockCount / SHORT_PER_BLOCK));
  const { readAtOnceBlocks } = node.config.limits;
  const from = Math.max(node.scrub.inlineBusyUntil, node.now.mono);
  if (blocks <= readAtOnceBlocks && from - node.now.mono <= readAtOnceBlocks * BLOCK_MS) {
    node.scrub.inlineBusyUntil = (from + blocks * BLOCK_MS) as MonoMs;
    return true;
  }
  readSoon(node, path);
  return false;
}

function readSoon(node: NodeState, path: VPath): void {
  const state = node.scrub;
  for (const [each, until] of state.priorityCooldowns) if (until <= node.now.mono) state.priorityCooldowns.delete(each);
  if (state.priorityCooldowns.has(path) || state.priorityCooldowns.size >= SUSPECTS_MAX) return;
  state.priorityCooldowns.set(path, againAt(node));
  if (!state.damaged.has(path)) suspect(node, path, false);
  scrubAgainAt(state, path, node.now.mono);
}
