/** Keep lists, the images that are to go, and which images stay in a base directory. */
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
  /** By directory; one without a file has none, and so has one whose file is not read yet. */
  readonly keepLists: Map<string, Listed>;
  /** Directories whose keep list has had names, in this run or before. */
  readonly hadNames: Set<string>;
  /** What was not kept at the last look at its base directory. */
  readonly condemned: Map<VPath, Version>;
  /** Removals in progress, and those that wait for their turn. */
  readonly running: Map<VPath, Removal>;
  /** Those of them that the disk has stopped half way: they are tried for as long as it takes. */
  readonly stuck: Set<VPath>;
  waiting: Removal[];
  /** Base directories that this turn has not looked at yet. */
  queue: VPath[];
  nextAt: MonoMs;
  readonly clock: ClockState;
};

/** 0.6.12's pause between two base directories; ours between two looks. */
export const LOOK_MS = 10_000;

export function createRetention(now: Now): RetentionState {
  return {
    keepLists: new Map(),
    hadNames: new Set(),
    condemned: new Map(),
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

/** Why nothing is removed from a directory because of its keep list, for the operator; null when it is understood. */
export function listTrouble(state: RetentionState, { key, keepListFile }: DirectoryConfig): string | null {
  if (keepListFile === null) return null;
  const listed = state.keepLists.get(key);
  const trouble = listed === undefined ? "the file has not been read yet" : listed.trouble;
  return trouble === null
    ? null
    : `${keepListFile}: ${trouble}; nothing is removed from ${key} until you fix this`;
}

/** Names of the keep list that lie directly in a base directory. */
export function listedNames(state: RetentionState, base: VPath): readonly string[] {
  const listed = state.keepLists.get(keyOf(base));
  return listed === undefined ? [] : listedIn(listed, base);
}

/** A start knows that the keep list of a directory had names. */
export function namesKnown({ hadNames }: RetentionState, key: string): void {
  hadNames.add(key);
}

/**
 * A directory has another keep list, or none. One that is left out may come back with the same file: an empty one then keeps all,
 * as before.
 */
export function forgetKeepList(state: RetentionState, key: string, isLeftOut: boolean): void {
  state.keepLists.delete(key);
  if (!isLeftOut) state.hadNames.delete(key);
}

/** What was judged of a directory by rules that have changed is judged again. */
export function rulesChanged(state: RetentionState, key: string): void {
  for (const path of state.condemned.keys()) if (keyOf(path) === key) state.condemned.delete(path);
  state.waiting = state.waiting.filter(({ path }) => keyOf(path) !== key);
}

/** An image that is still on its way takes no other one's place. */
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
 * Names that would stay in a base directory, with `offered` ones beside the stored images. A download from a peer
 * takes no place: its blocks may have no holder any more, and it would keep out available images for ever. What an unclear line of
 * the keep list may mean stays as well: servers that have it remove nothing until the line is corrected.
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
