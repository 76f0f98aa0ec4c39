/**
 * Decides when an image is compared with its index, so that damage on the disk is found before a client needs the image.
 *
 *   resting -> comparing the names of an image -> reading its blocks, some a round -> the next image -> ... -> resting
 *                  \______________________________`-> suspect: wrong, or it could not be read
 *
 * A suspect is read again after a while, for as long as it is one: the code that repairs or removes it reports that here. An
 * image that was uploaded again is one at once, when it is too large to be read while its uploader waits. Suspects take at
 * most every other image of a turn, so that a disk that goes on failing keeps no others from being read. Images of one
 * base directory may share files: where one is found wrong, all of them are read once more. After a run that did not end
 * in order the first turn begins at once.
 *
 * A path with a version on its way is left out: the commit of a small image reads it anyway. That of a large image reads only what
 * has changed. So its reading is postponed, and goes on in the next version at the same file.
 *
 * The rate is bounded by one request a round, so that uploads keep most of the disk.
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
  /** The disk could not say. */
  | { readonly kind: "failed" };

export type ScrubFound = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly is: { readonly kind: "whole" } | Wrong | { readonly kind: "unread" };
};
/** `isNews`: not known before. */
export type Wrong = { readonly kind: "wrong"; readonly what: string; readonly isNews: boolean };

/** Suspects that are remembered: beyond that a turn finds them again. */
const SUSPECTS_MAX = 1_000;
/** So long scrubbing takes for a block: 8 MiB a second, which is not exceeded on average however often one uploads. */
const BLOCK_MS = 4;
/** So many blocks of small files count as one full block: 64 MiB may lie in about 20,000 files. */
const SHORT_PER_BLOCK = 10;

/** Once a round: what is to be read now, or null. */
export function scrubNext(node: NodeState): ScrubAsk | null {
  const state = node.scrub;
  if (state.open) return null;
  if (state.current !== null && restingAt(node, state.current.path) !== state.current.image) {
    postpone(node, state.current);
    state.current = null;
  }
  state.current ??= begin(node);
  if (state.current === null) return null;
  state.open = true;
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
    state.twice = null;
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
    if (state.damaged.has(path)) continue; // they have times of their own
    const reading = readingOf(node, path);
    if (reading !== null) return reading;
    if (isInheriting(node, path) && !state.postponed.has(path)) state.postponed.set(path, null);
  }
}

function postpone(node: NodeState, { path, index, from, bookmark }: Reading): void {
  if (!isInheriting(node, path) || node.scrub.damaged.has(path)) return;
  node.scrub.postponed.set(path, index === null ? (bookmark ?? null) : bookmarkAt(index, from));
}

/** Names are compared once in a reading, unless the index has to be loaded again. */
function nextPostponed(node: NodeState): Reading | null {
  for (const [path, bookmark] of node.scrub.postponed) {
    const reading = readingOf(node, path);
    if (reading !== null || getEntry(node.catalog, path).committed === null)
      node.scrub.postponed.delete(path);
    if (reading === null) continue;
    if (bookmark === null) return reading;
    const index = cachedIndex(node.serving.indexes, reading.image);
    if (index === null) return { ...reading, bookmark };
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

/** The image that is visible at a path and not about to change; null when there is none. */
export function restingAt(node: NodeState, path: VPath): ImageId | null {
  const isServed = directoryAt(node.config, path) !== undefined;
  return isServed && !node.publish.turns.has(path) ? resting(node.catalog, path) : null;
}

/**
 * The answer to the last request.
 *
 * @returns what is known now of the image; null when it is not read to its end, or is not the one that was asked for
 */
export function scrubbed(node: NodeState, answer: ScrubAnswer): ScrubFound | null {
  const state = node.scrub;
  const { current } = state;
  state.open = false;
  state.current = null;
  if (current === null) return null;
  const { path, image } = current;
  if (restingAt(node, path) !== image) {
    // What was right counts. What was wrong may be of the next version, and is read again.
    const isRight = answer.kind !== "failed" && wrongIn(answer) === null;
    const rest = isRight ? restOf(node, current, answer) : current;
    if (rest !== null) postpone(node, rest);
    return null;
  }
  if (answer.kind === "failed") {
    suspect(node, path, state.damaged.get(path)?.isWrong ?? false);
    return { path, image, is: { kind: "unread" } };
  }
  const what = wrongIn(answer);
  if (what !== null) return { path, image, is: foundWrong(node, path, what) };
  state.current = restOf(node, current, answer);
  if (state.current !== null) return null;
  state.damaged.delete(path);
  state.unidentified.delete(path);
  return { path, image, is: { kind: "whole" } };
}

/** What is still to be read after a right answer; null at the end. */
function restOf(node: NodeState, current: Reading, answer: ScrubAnswer): Reading | null {
  const { path, image, bookmark } = current;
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

/** Called after a reading, and by other code that has found damage. */
export function foundWrong(node: NodeState, path: VPath, what: string): Wrong {
  const isNews = node.scrub.damaged.get(path)?.isWrong !== true;
  suspect(node, path, true);
  if (isNews) readOthersAgain(node.scrub, path);
  return { kind: "wrong", what, isNews };
}

function suspect(node: NodeState, path: VPath, isWrong: boolean): void {
  if (!node.scrub.damaged.has(path) && node.scrub.damaged.size >= SUSPECTS_MAX) return;
  node.scrub.postponed.delete(path); // a suspect is read from its beginning
  node.scrub.damaged.set(path, { at: againAt(node), isWrong });
}

/** When a suspect is read again. */
function againAt({ now, config }: NodeState): MonoMs {
  return (now.mono + config.limits.scrubAfterMs) as MonoMs;
}

/** Those that were read in this turn before may share what is wrong. Once a turn for a base directory. */
function readOthersAgain(state: ScrubState, path: VPath): void {
  const base = parentOf(path);
  if (base === null || base === state.twice) return;
  state.twice = base;
  if (!state.bases.includes(base)) state.bases.push(base);
}

/**
 * The image at a path was uploaded again and has its names. Its blocks are read while the uploader waits when they are
 * few, and there was not much of that just before; else here, before the others, but not after each of many uploads.
 */
export function readsAtOnce(node: NodeState, path: VPath, index: PackedIndex): boolean {
  if (index.blockCount === 0) return false;
  const blocks = Math.ceil(Math.max(index.totalBytes / index.blockBytes, index.blockCount / SHORT_PER_BLOCK));
  const { readAtOnceBlocks } = node.config.limits;
  const from = Math.max(node.scrub.atOnceUntil, node.now.mono);
  if (blocks <= readAtOnceBlocks && from - node.now.mono <= readAtOnceBlocks * BLOCK_MS) {
    node.scrub.atOnceUntil = (from + blocks * BLOCK_MS) as MonoMs;
    return true;
  }
  readSoon(node, path);
  return false;
}

function readSoon(node: NodeState, path: VPath): void {
  const state = node.scrub;
  for (const [each, until] of state.soonUntil) if (until <= node.now.mono) state.soonUntil.delete(each);
  if (state.soonUntil.has(path) || state.soonUntil.size >= SUSPECTS_MAX) return;
  state.soonUntil.set(path, againAt(node));
  if (!state.damaged.has(path)) suspect(node, path, false);
  scrubAgainAt(state, path, node.now.mono);
}
