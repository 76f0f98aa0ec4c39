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
import { type ImageId, type MonoMs, parentOf, type VPath } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { type Bookmark, blockAt, bookmarkAt } from "./bookmark.ts";
import type { Recheck } from "./rechecks.ts";

export type ScrubState = {
  /** Base directories that this turn has not come to, the next one last. */
  bases: VPath[];
  /** Images of the base directory that it has come to, and what is read before them, the next one last. */
  images: VPath[];
  /** The last base directory that this turn reads twice. */
  twice: VPath | null;
  current: Reading | null;
  /** Readings that go on when their paths rest again; null: from the beginning. */
  readonly postponed: Map<VPath, Bookmark | null>;
  /** A request is on its way. */
  open: boolean;
  /** The next turn over all images. */
  nextAt: MonoMs;
  /** Suspects: images that are wrong, or could not be read. */
  readonly damaged: Map<VPath, Suspect>;
  /** The last image that was begun was a suspect. */
  wasSuspect: boolean;
  /** When scrubbing would have read what was read while uploaders waited. */
  atOnceUntil: MonoMs;
  /** Images that were uploaded again and are read soon, or were: until then not for that reason again. */
  readonly soonUntil: Map<VPath, MonoMs>;
  readonly rechecks: Recheck[];
};

/** `index` from the first answer on: one is held at a time, instead of being loaded for each piece. */
type Reading = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly index: PackedIndex | null;
  readonly from: number;
  /** Where it goes on once the index is here. */
  readonly bookmark?: Bookmark;
};

/** `at`: when it is looked at again. */
type Suspect = { readonly at: MonoMs; readonly isWrong: boolean };

export type ScrubView = {
  readonly now: MonoMs;
  readonly everyMs: number;
  readonly againMs: number;
  /** Blocks of one piece. */
  readonly blocks: number;
  /** Blocks of an image that is read while its uploader waits. */
  readonly atOnceBlocks: number;
  /** Base directories with images, sorted. */
  bases(): readonly VPath[];
  /** Images of a base directory, sorted. */
  imagesOf(base: VPath): readonly VPath[];
  /** The image that is visible at a path and not about to change; null when there is none. */
  restingAt(path: VPath): ImageId | null;
  hasImage(path: VPath): boolean;
  /** Whether a commit at a path may leave files unread. */
  isInheriting(path: VPath): boolean;
  /** An index that is in memory. */
  indexOf(image: ImageId): PackedIndex | null;
};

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

export function createScrub(now: MonoMs, afterMs: number): ScrubState {
  return {
    bases: [],
    images: [],
    twice: null,
    current: null,
    postponed: new Map(),
    open: false,
    nextAt: (now + afterMs) as MonoMs,
    damaged: new Map(),
    wasSuspect: false,
    atOnceUntil: now,
    soonUntil: new Map(),
    rechecks: [],
  };
}

/** The last run was cut: what is here is read before anything else has its turn. */
export function scrubAtOnce(state: ScrubState, now: MonoMs): void {
  state.nextAt = now;
}

/** Other images than their states say may stand there: they are read before all else, in this order. */
export function scrubFirst(state: ScrubState, images: readonly VPath[]): void {
  state.images = [...state.images, ...images.toReversed()];
}

/** What is in these base directories may be gone: they are read before the others. */
export function scrubBases(state: ScrubState, bases: readonly VPath[]): void {
  const anew = new Set(bases);
  state.twice = null;
  state.bases = [...state.bases.filter((each) => !anew.has(each)), ...bases];
}

/** Once a round: what is to be read now, or null. */
export function scrubNext(state: ScrubState, view: ScrubView): ScrubAsk | null {
  if (state.open) return null;
  if (state.current !== null && view.restingAt(state.current.path) !== state.current.image) {
    postpone(state, state.current, view);
    state.current = null;
  }
  state.current ??= begin(state, view);
  if (state.current === null) return null;
  state.open = true;
  const { path, image, index, from } = state.current;
  if (index === null) return { kind: "shape", path, image };
  return { kind: "blocks", path, index, from, end: Math.min(from + view.blocks, index.blockCount) };
}

function begin(state: ScrubState, view: ScrubView): Reading | null {
  const first = state.wasSuspect ? nextOfTurn(state, view) : nextSuspect(state, view);
  if (first !== null) {
    state.wasSuspect = !state.wasSuspect;
    return first;
  }
  return state.wasSuspect ? nextSuspect(state, view) : nextOfTurn(state, view);
}

function nextSuspect(state: ScrubState, view: ScrubView): Reading | null {
  for (const [path, suspect] of state.damaged) {
    if (suspect.at > view.now) continue;
    state.damaged.set(path, { ...suspect, at: (view.now + view.againMs) as MonoMs });
    const reading = readingOf(path, view);
    if (reading !== null) return reading;
  }
  return null;
}

function nextOfTurn(state: ScrubState, view: ScrubView): Reading | null {
  const resumed = nextPostponed(state, view);
  if (resumed !== null) return resumed;
  if (state.images.length === 0 && state.bases.length === 0 && view.now >= state.nextAt) {
    state.nextAt = (view.now + view.everyMs) as MonoMs;
    state.twice = null;
    state.bases = view.bases().toReversed();
  }
  for (;;) {
    const path = state.images.pop();
    if (path === undefined) {
      const base = state.bases.pop();
      if (base === undefined) return null;
      state.images = view.imagesOf(base).toReversed();
      continue;
    }
    if (state.damaged.has(path)) continue; // they have times of their own
    const reading = readingOf(path, view);
    if (reading !== null) return reading;
    if (view.isInheriting(path) && !state.postponed.has(path)) state.postponed.set(path, null);
  }
}

function postpone(state: ScrubState, { path, index, from, bookmark }: Reading, view: ScrubView): void {
  if (!view.isInheriting(path) || state.damaged.has(path)) return;
  state.postponed.set(path, index === null ? (bookmark ?? null) : bookmarkAt(index, from));
}

/** Names are compared once in a reading, unless the index has to be loaded again. */
function nextPostponed(state: ScrubState, view: ScrubView): Reading | null {
  for (const [path, bookmark] of state.postponed) {
    const reading = readingOf(path, view);
    if (reading !== null || !view.hasImage(path)) state.postponed.delete(path);
    if (reading === null) continue;
    if (bookmark === null) return reading;
    const index = view.indexOf(reading.image);
    if (index === null) return { ...reading, bookmark };
    const from = blockAt(index, bookmark);
    if (from < index.blockCount) return { ...reading, index, from };
  }
  return null;
}

function readingOf(path: VPath, view: ScrubView): Reading | null {
  const image = view.restingAt(path);
  return image === null ? null : { path, image, index: null, from: 0 };
}

/**
 * The answer to the last request.
 *
 * @returns what is known now of the image; null when it is not read to its end, or is not the one that was asked for
 */
export function scrubbed(state: ScrubState, answer: ScrubAnswer, view: ScrubView): ScrubFound | null {
  const { current } = state;
  state.open = false;
  state.current = null;
  if (current === null) return null;
  const { path, image } = current;
  if (view.restingAt(path) !== image) {
    // What was right counts. What was wrong may be of the next version, and is read again.
    const isRight = answer.kind !== "failed" && wrongIn(answer) === null;
    const rest = isRight ? restOf(current, answer, view) : current;
    if (rest !== null) postpone(state, rest, view);
    return null;
  }
  if (answer.kind === "failed") {
    suspect(state, path, state.damaged.get(path)?.isWrong ?? false, view);
    return { path, image, is: { kind: "unread" } };
  }
  const what = wrongIn(answer);
  if (what !== null) return { path, image, is: foundWrong(state, path, what, view) };
  state.current = restOf(current, answer, view);
  if (state.current !== null) return null;
  state.damaged.delete(path);
  return { path, image, is: { kind: "whole" } };
}

/** What is still to be read after a right answer; null at the end. */
function restOf(current: Reading, answer: ScrubAnswer, view: ScrubView): Reading | null {
  const { path, image, bookmark } = current;
  const index = answer.kind === "shape" ? answer.index : current.index;
  const first = index === null || bookmark === undefined ? 0 : blockAt(index, bookmark);
  const from = answer.kind === "shape" ? first : current.from + view.blocks;
  if (index !== null && from < index.blockCount) {
    return { path, image, index, from };
  }
  return null;
}

export function wrongIn(answer: Exclude<ScrubAnswer, { kind: "failed" }>): string | null {
  return answer.kind === "no_index" ? "its index is lost" : answer.wrong;
}

/** Called after a reading, and by other code that has found damage. */
export function foundWrong(state: ScrubState, path: VPath, what: string, view: ScrubView): Wrong {
  const isNews = state.damaged.get(path)?.isWrong !== true;
  suspect(state, path, true, view);
  if (isNews) readOthersAgain(state, path);
  return { kind: "wrong", what, isNews };
}

function suspect(state: ScrubState, path: VPath, isWrong: boolean, view: ScrubView): void {
  if (!state.damaged.has(path) && state.damaged.size >= SUSPECTS_MAX) return;
  state.postponed.delete(path); // a suspect is read from its beginning
  state.damaged.set(path, { at: (view.now + view.againMs) as MonoMs, isWrong });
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
export function readsAtOnce(state: ScrubState, path: VPath, blocks: number, view: ScrubView): boolean {
  if (blocks === 0) return false;
  const from = Math.max(state.atOnceUntil, view.now);
  if (blocks <= view.atOnceBlocks && from - view.now <= view.atOnceBlocks * BLOCK_MS) {
    state.atOnceUntil = (from + blocks * BLOCK_MS) as MonoMs;
    return true;
  }
  readSoon(state, path, view);
  return false;
}

function readSoon(state: ScrubState, path: VPath, view: ScrubView): void {
  for (const [each, until] of state.soonUntil) if (until <= view.now) state.soonUntil.delete(each);
  if (state.soonUntil.has(path) || state.soonUntil.size >= SUSPECTS_MAX) return;
  state.soonUntil.set(path, (view.now + view.againMs) as MonoMs);
  if (!state.damaged.has(path)) suspect(state, path, false, view);
  scrubAgainAt(state, path, view.now);
}

/** A wrong image whose repair has to wait is looked at sooner. */
export function scrubAgainAt(state: ScrubState, path: VPath, at: MonoMs): void {
  const known = state.damaged.get(path);
  if (known !== undefined) state.damaged.set(path, { ...known, at });
}

export function isKnownWrong(state: ScrubState, path: VPath): boolean {
  return state.damaged.get(path)?.isWrong === true;
}

/** It was fetched anew, or is not here any more. */
export function scrubForget(state: ScrubState, path: VPath): void {
  state.damaged.delete(path);
  state.soonUntil.delete(path);
}
