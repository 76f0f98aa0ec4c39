/**
 * State of retention (`auto-clean`): the keep lists and pending removals, with helpers that select the images to keep.
 */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import {
  type Catalog,
  entriesOf,
  firstSignedTimeOf,
  getEntry,
  isMissingAt,
} from "../../../reconciliation/catalog.ts";
import type { Version } from "../../../reconciliation/version.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { joinVPath, keyOf, type MonoMs, type Now, type VPath } from "../../../core/model/ids.ts";
import { type RetentionClock, createRetentionClock } from "./retention-clock.ts";
import { type ImageAge, selectImagesToKeep } from "./retention-policy.ts";
import { isProtectedByList, type KeepListState, listedNamesIn, mayReferTo } from "./retention-keep-list.ts";

export type ImageRemoval = {
  readonly path: VPath;
  readonly directory: DirectoryConfig;
  readonly version: Version;
  /** Absent for `auto-clean`. */
  readonly cause?: "path_deleted" | "path_expired";
};

export type RetentionState = {
  /**
   * Keep lists by directory key. There is no entry if the directory has no keep list file, or it has not been read yet.
   */
  readonly keepLists: Map<string, KeepListState>;
  /** Directories whose keep list has ever been non-empty, including before a restart. */
  readonly hadNames: Set<string>;
  /** By directory, the paths that were protected before this process started, until its keep list takes them over. */
  readonly inherited: Map<string, VPath[]>;
  /** The protected paths in the database, or null after a failed write. */
  saved: ReadonlySet<VPath> | null;
  /** True if a keep list has been evaluated since the protected paths were last compared with `saved`. */
  mayBeUnsaved: boolean;
  /** Versions that the last pass marked for removal. They are removed if the next pass agrees. */
  readonly markedForRemoval: Map<VPath, Version>;
  /** Image removals in progress, by path. The separate list `waiting` holds removals that have not started yet. */
  readonly running: Map<VPath, ImageRemoval>;
  /** Running removals that a disk error interrupted partway. They are retried indefinitely. */
  readonly stuck: Set<VPath>;
  /** The error of the last attempt to remove each path. */
  readonly errors: Map<VPath, Problem>;
  waiting: ImageRemoval[];
  /** Base directories that the current retention cycle has not evaluated yet. */
  queue: VPath[];
  nextAt: MonoMs;
  readonly clock: RetentionClock;
};

/** Interval between retention passes. It equals the pause that 0.6.12 makes between cleaning two base directories. */
export const RETENTION_INTERVAL_MS = 10_000;

export function createRetentionState(now: Now): RetentionState {
  return {
    keepLists: new Map(),
    hadNames: new Set(),
    inherited: new Map(),
    saved: new Set(),
    mayBeUnsaved: false,
    markedForRemoval: new Map(),
    running: new Map(),
    stuck: new Set(),
    errors: new Map(),
    waiting: [],
    queue: [],
    nextAt: (now.mono + RETENTION_INTERVAL_MS) as MonoMs,
    clock: createRetentionClock(now),
  };
}

export function isInKeepList(state: RetentionState, path: VPath): boolean {
  const listed = state.keepLists.get(keyOf(path));
  return listed !== undefined && isProtectedByList(listed, path);
}

/** Returns the problem if an error in the directory's keep list suspends removals, and otherwise null. */
export function keepListProblemOf(
  state: RetentionState,
  { key, keepListFile }: DirectoryConfig,
): Problem | null {
  if (keepListFile === null) return null;
  const listed = state.keepLists.get(key);
  const error = listed === undefined ? "the file has not been read yet" : listed.error;
  return error === null
    ? null
    : problemOf("keep_list_unusable", { directory: key, place: keepListFile, detail: error });
}

/** Returns the names in the keep list that are direct children of a base directory. */
export function listedNames(state: RetentionState, base: VPath): readonly string[] {
  const listed = state.keepLists.get(keyOf(base));
  return listed === undefined ? [] : listedNamesIn(listed, base);
}

/** Records at startup that a directory's keep list was non-empty in an earlier run. */
export function markKeepListUsed({ hadNames }: RetentionState, key: string): void {
  hadNames.add(key);
}

/** Records at startup which paths the keep lists protected in the previous run. */
export function inheritProtectedPaths(state: RetentionState, paths: readonly VPath[]): void {
  state.saved = new Set(paths);
  for (const path of paths) {
    const key = keyOf(path);
    const siblings = state.inherited.get(key) ?? [];
    siblings.push(path);
    state.inherited.set(key, siblings);
    markKeepListUsed(state, key);
  }
}

/** Returns the protected paths if they differ from those in the database, and from then on considers them saved. */
export function takeUnsavedPaths(state: RetentionState): readonly VPath[] | null {
  if (!state.mayBeUnsaved) return null;
  state.mayBeUnsaved = false;
  const { keepLists, inherited, saved } = state;
  const listed = [...keepLists.values()].flatMap(({ named, delisted }) => [...named, ...delisted.keys()]);
  const paths = new Set([...listed, ...[...inherited.values()].flat()]);
  if (saved?.size === paths.size && [...paths].every((path) => saved.has(path))) return null;
  state.saved = paths;
  return [...paths];
}

/** Makes the next evaluation of a keep list write the protected paths again. */
export function recordFailedSave(state: RetentionState): void {
  state.saved = null;
}

/**
 * Discards a keep list whose file has changed or was removed from the configuration. If the whole directory was
 * removed, we remember that its list had names, so that an empty list still suspends removals when it returns.
 */
export function forgetKeepList(state: RetentionState, key: string, isDirectoryRemoved: boolean): void {
  state.keepLists.delete(key);
  state.inherited.delete(key);
  state.mayBeUnsaved = true;
  if (!isDirectoryRemoved) state.hadNames.delete(key);
}

/** Cancels a directory's pending removal decisions after its rules have changed. */
export function resetRetentionDecisions(state: RetentionState, key: string): void {
  for (const path of state.markedForRemoval.keys())
    if (keyOf(path) === key) state.markedForRemoval.delete(path);
  state.waiting = state.waiting.filter(({ path }) => keyOf(path) !== key);
}

/**
 * Returns the committed images of a base directory with their ages. Downloads in progress do not count towards the
 * limits.
 */
export function committedImageAges(catalog: Catalog, base: VPath): readonly ImageAge[] {
  return entriesOf(catalog, base).flatMap(([name, { committed }]) => {
    const path = joinVPath(base, name);
    return path === null || committed === null ? [] : [{ name, since: firstSignedTimeOf(catalog, path) }];
  });
}

export function applyRetentionPolicy(
  state: RetentionState,
  base: VPath,
  images: readonly ImageAge[],
  directory: DirectoryConfig,
  now: Now,
): ReadonlySet<string> {
  const listed = new Set(listedNames(state, base));
  return selectImagesToKeep(images, (name) => listed.has(name), directory, now.wall);
}

/**
 * Returns the names that retention would keep if the `offered` images were added to the stored ones. Running downloads
 * do not count: their blocks may have no source any more, and they would block available images forever. Images that an
 * ambiguous keep list line may refer to are included, since servers that have them remove nothing until the line is
 * fixed. So are stored images that only the keep list's safeguards protect: we keep serving them, so they must not go
 * stale.
 */
export function namesKeptWithOffers(
  state: RetentionState,
  base: VPath,
  directory: DirectoryConfig,
  { catalog, now }: { readonly catalog: Catalog; readonly now: Now },
  offered: readonly ImageAge[],
): ReadonlySet<string> {
  const images = new Map(offered.map((each) => [each.name, each]));
  for (const each of committedImageAges(catalog, base))
    if (!images.has(each.name) && !isMissingAt(catalog, `${base}/${each.name}` as VPath))
      images.set(each.name, each);
  const survivors = applyRetentionPolicy(state, base, [...images.values()], directory, now);
  const listed = state.keepLists.get(keyOf(base));
  const exempt = offered.filter(({ name }) => {
    const path = joinVPath(base, name);
    if (listed === undefined || path === null) return false;
    const isSafeguarded = listed.error !== null || isProtectedByList(listed, path);
    return mayReferTo(listed, path) || (isSafeguarded && getEntry(catalog, path).committed !== null);
  });
  return exempt.length === 0 ? survivors : new Set([...survivors, ...exempt.map(({ name }) => name)]);
}
