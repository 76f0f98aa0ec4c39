/** Which images are read next, and which are suspect. */
import type { ImageId, MonoMs, VPath } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { Bookmark } from "./bookmark.ts";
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
  /** Paths whose tree was not the one recorded in the database at start-up, and has not been verified since. */
  readonly unidentified: Set<VPath>;
  /** The last image that was begun was a suspect. */
  wasSuspect: boolean;
  /** When scrubbing would have read what was read while uploaders waited. */
  atOnceUntil: MonoMs;
  /** Images that were uploaded again and are read soon, or were: until then not for that reason again. */
  readonly soonUntil: Map<VPath, MonoMs>;
  readonly rechecks: Recheck[];
};

/** `index` from the first answer on: one stays in memory, instead of being loaded for each piece. */
export type Reading = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly index: PackedIndex | null;
  readonly from: number;
  /** Where it goes on once the index is here. */
  readonly bookmark?: Bookmark;
};

/** `at`: when it is looked at again. */
type Suspect = { readonly at: MonoMs; readonly isWrong: boolean };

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
    unidentified: new Set(),
    wasSuspect: false,
    atOnceUntil: now,
    soonUntil: new Map(),
    rechecks: [],
  };
}

/** The last run was cut: the stored images are read first. */
export function scrubAtOnce(state: ScrubState, now: MonoMs): void {
  state.nextAt = now;
}

/** Other images than their states say may stand there: they are read before all else, in this order. */
export function scrubFirst(state: ScrubState, images: readonly VPath[]): void {
  state.images = [...state.images, ...images.toReversed()];
}

/** Schedules trees that may hold another image than the database records, because one of the two was restored from a backup. */
export function scrubUnidentified(state: ScrubState, paths: readonly VPath[]): void {
  for (const path of paths) state.unidentified.add(path);
  scrubFirst(state, paths);
}

/** What is in these base directories may be gone: they are read before the others. */
export function scrubBases(state: ScrubState, bases: readonly VPath[]): void {
  const anew = new Set(bases);
  state.twice = null;
  state.bases = [...state.bases.filter((each) => !anew.has(each)), ...bases];
}

/** A wrong image whose repair has to wait is looked at sooner. */
export function scrubAgainAt(state: ScrubState, path: VPath, at: MonoMs): void {
  const known = state.damaged.get(path);
  if (known !== undefined) state.damaged.set(path, { ...known, at });
}

/** The copy is damaged, or an uploader waits for it to be read: the server does not confirm it. */
export function isInDoubt(state: ScrubState, path: VPath): boolean {
  return isKnownWrong(state, path) || state.rechecks.some((each) => each.path === path);
}

export function isKnownWrong(state: ScrubState, path: VPath): boolean {
  return state.damaged.get(path)?.isWrong === true;
}

/** It was fetched anew, or is not here any more. */
export function scrubForget(state: ScrubState, path: VPath): void {
  state.damaged.delete(path);
  state.unidentified.delete(path);
  state.soonUntil.delete(path);
}
