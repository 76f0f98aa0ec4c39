/**
 * State of retention (`auto-clean`): the keep lists and pending removals, with helpers that select the images to keep.
 */
import { type Catalog, entriesOf, sinceOf } from "../catalog/catalog.ts";
import type { Version } from "../catalog/version.ts";
import type { DirectoryConfig } from "../config.ts";
import { joinVPath, keyOf, type MonoMs, type Now, type VPath } from "../ids.ts";
import { type ClockState, createClock } from "./clock.ts";
import { type Aged, selectKept } from "./keep.ts";
import { isNamed, type Listed, listedIn, mayName } from "./listed.ts";

export type Removal = {
  readonly path: VPath;
  readonly directory: DirectoryConfig;
  readonly version: Version;
};

export type RetentionState = {
  /**
   * Keep lists by directory key. There is no entry if the directory has no keep list file, or it has not been read yet.
   */
  readonly keepLists: Map<string, Listed>;
  /** Directories whose keep list has ever been non-empty, including before a restart. */
  readonly hadNames: Set<string>;
  /** Versions that the last pass marked for removal. They are removed if the next pass agrees. */
  readonly markedForRemoval: Map<VPath, Version>;
  /** Removals in progress. Those in `waiting` have not started yet. */
  readonly running: Map<VPath, Removal>;
  /** Running removals that a disk error interrupted partway. They are retried indefinitely. */
  readonly stuck: Set<VPath>;
  waiting: Removal[];
  /** Base directories that the current retention cycle has not evaluated yet. */
  queue: VPath[];
  nextAt: MonoMs;
  readonly clock: ClockState;
};

/** Interval between retention passes. 0.6.12 pauses this long between two base directories. */
export const LOOK_MS = 10_000;

export function createRetention(now: Now): RetentionState {
  return {
    keepLists: new Map(),
    hadNames: new Set(),
    markedForRemoval: new Map(),
    running: new Map(),
    stuck: new Set(),
    waiting: [],
    queue: [],
    nextAt: (now.mono + LOOK_MS) as MonoMs,
    clock: createClock(now),
  };
}

export function isListed(state: RetentionState, path: VPath): boolean {
  const listed = state.keepLists.get(keyOf(path));
  return listed !== undefined && isNamed(listed, path);
}

/** Returns the problem message if an error in the directory's keep list suspends removals, and otherwise null. */
export function listTrouble(state: RetentionState, { key, keepListFile }: DirectoryConfig): string | null {
  if (keepListFile === null) return null;
  const listed = state.keepLists.get(key);
  const trouble = listed === undefined ? "the file has not been read yet" : listed.error;
  return trouble === null
    ? null
    : `${keepListFile}: ${trouble}; nothing is removed from ${key} until you fix this`;
}

/** Returns the names in the keep list that are direct children of a base directory. */
export function listedNames(state: RetentionState, base: VPath): readonly string[] {
  const listed = state.keepLists.get(keyOf(base));
  return listed === undefined ? [] : listedIn(listed, base);
}

/** Records at startup that a directory's keep list was non-empty in an earlier run. */
export function namesKnown({ hadNames }: RetentionState, key: string): void {
  hadNames.add(key);
}

/**
 * Discards a keep list whose file has changed or was removed from the configuration. If the whole directory was
 * removed, we remember that its list had names, so that an empty list still suspends removals when it returns.
 */
export function forgetKeepList(state: RetentionState, key: string, isLeftOut: boolean): void {
  state.keepLists.delete(key);
  if (!isLeftOut) state.hadNames.delete(key);
}

/** Cancels a directory's pending removal decisions after its rules have changed. */
export function rulesChanged(state: RetentionState, key: string): void {
  for (const path of state.markedForRemoval.keys()) if (keyOf(path) === key) state.markedForRemoval.delete(path);
  state.waiting = state.waiting.filter(({ path }) => keyOf(path) !== key);
}

/**
 * Returns the committed images of a base directory with their ages. Downloads in progress do not count towards the
 * limits.
 */
export function imagesHere(catalog: Catalog, base: VPath): readonly Aged[] {
  return entriesOf(catalog, base).flatMap(([name, { committed }]) => {
    const path = joinVPath(base, name);
    return path === null || committed === null ? [] : [{ name, since: sinceOf(catalog, path) }];
  });
}

export function selectFrom(
  state: RetentionState,
  base: VPath,
  images: readonly Aged[],
  directory: DirectoryConfig,
  now: Now,
): ReadonlySet<string> {
  const listed = new Set(listedNames(state, base));
  return selectKept(images, (name) => listed.has(name), directory, now.wall);
}

/**
 * Returns the names that retention would keep if the `offered` images were added to the stored ones. Running downloads
 * do not count: their blocks may have no source any more, and they would block available images forever. Images that an
 * ambiguous keep list line may refer to are included, since servers that have them remove nothing until the line is
 * fixed.
 */
export function keptIn(
  state: RetentionState,
  base: VPath,
  directory: DirectoryConfig,
  { catalog, now }: { readonly catalog: Catalog; readonly now: Now },
  offered: readonly Aged[],
): ReadonlySet<string> {
  const images = new Map(offered.map((each) => [each.name, each]));
  for (const each of imagesHere(catalog, base)) if (!images.has(each.name)) images.set(each.name, each);
  const kept = selectFrom(state, base, [...images.values()], directory, now);
  const listed = state.keepLists.get(keyOf(base));
  const unclear = offered.filter(({ name }) => {
    const path = joinVPath(base, name);
    return listed !== undefined && path !== null && mayName(listed, path);
  });
  return unclear.length === 0 ? kept : new Set([...kept, ...unclear.map(({ name }) => name)]);
}
