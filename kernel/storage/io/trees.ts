/**
 * Locates and moves the trees of a base directory. It is the only module that knows how the two layouts differ.
 *
 *   default                      with `versions-directory`
 *   site/current/                site/current                    -> ../versions/current.IMAGE.TAG
 *   site/.tmp.current.STAGE/     versions/.tmp.current.STAGE     -> ../versions/current.IMAGE.TAG
 *                                versions/current.IMAGE.TAG/
 *
 * A tree has the same name in both, and routines rename and exchange that name. With a versions directory, the name is a
 * symbolic link, so the tree itself keeps its real path. A hidden link has the target that it needs at the deployed path,
 * and need not resolve where it is. Any name may also be a plain directory, as during a conversion.
 */
import type { ByteString } from "../../core/base/text.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { imageName, parseVersionName, stageName, versionName } from "./on-disk-names.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "./syscall-types.ts";
import {
  barrier,
  makeLink,
  openDirectory,
  orElse,
  readLink,
  rename,
  setTimes,
  stat,
  statIfPresent,
  statName,
  unless,
  unlink,
  using,
} from "./syscalls.ts";

/** An open base directory. Without a versions directory, both handles are the same. */
export type Base = {
  /** The directory of the deployed paths. */
  readonly live: Handle;
  /** The directory of all other names. */
  readonly hidden: Handle;
  /** The relative path from `live` to `hidden`, with a final slash, or null in the default layout. */
  readonly linkPrefix: ByteString | null;
  /** True if the trees that the `after` hook has received must stay. */
  readonly isPinning: boolean;
};

/** The name of one tree of the image `name`. */
export type Tree = { readonly name: string; readonly entry: FileName; readonly isLive: boolean };

export type TreeLocation = { readonly dir: Handle; readonly entry: FileName; readonly isLinked: boolean };

export function liveTree(name: string): Tree {
  return { name, entry: imageName(name), isLive: true };
}

export function hiddenTree(name: string, entry: FileName): Tree {
  return { name, entry, isLive: false };
}

/** Returns the tree that has the name of a stage, or the live tree if `stage` is null. */
export function treeOf(name: string, stage: string | null): Tree {
  return stage === null ? liveTree(name) : hiddenTree(name, stageName(name, stage));
}

export function directoryOf(base: Base, { isLive }: Tree): Handle {
  return isLive ? base.live : base.hidden;
}

/** Returns the directories that a rename of a tree may have changed. */
export function directoriesOf({ live, hidden }: Base): readonly Handle[] {
  return live === hidden ? [live] : [live, hidden];
}

export function syncBase(base: Base): StorageRoutine<void> {
  return barrier(directoriesOf(base));
}

/** Returns the target of a symbolic link, or null if the name is missing or is not a link. */
export function* linkTargetOf(dir: Handle, entry: FileName): StorageRoutine<ByteString | null> {
  try {
    return yield* readLink(dir, entry);
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    if (failure.code === "missing") return null;
    // Other errors share the code of EINVAL, and a link that is taken for something else would not protect its tree.
    if (failure.code === "unsupported" && (yield* statIfPresent(dir, entry))?.kind !== "link") return null;
    throw failure;
  }
}

/** Follows a link only if it names a tree of the same image in the versions directory. Any other link is the operator's. */
export function* locateTree(base: Base, tree: Tree): StorageRoutine<TreeLocation> {
  const [dir, { linkPrefix }] = [directoryOf(base, tree), base];
  const target = linkPrefix === null ? null : yield* linkTargetOf(dir, tree.entry);
  if (linkPrefix !== null && target?.startsWith(linkPrefix) === true) {
    const entry = target.slice(linkPrefix.length) as FileName;
    const parts = parseVersionName(entry);
    if (parts !== null && versionName(tree.name, parts.image, parts.tag) === entry)
      return { dir: base.hidden, entry, isLinked: true };
  }
  return { dir, entry: tree.entry, isLinked: false };
}

/** Returns null if the tree is missing, even if its link remains. */
export function* statTree(base: Base, tree: Tree): StorageRoutine<FileStat | null> {
  const { dir, entry } = yield* locateTree(base, tree);
  return yield* statIfPresent(dir, entry);
}

export function* statPresentTree(base: Base, tree: Tree): StorageRoutine<FileStat> {
  const { dir, entry } = yield* locateTree(base, tree);
  return yield* statName(dir, entry);
}

export function* openTree(base: Base, tree: Tree): StorageRoutine<Handle> {
  const { dir, entry } = yield* locateTree(base, tree);
  return yield* openDirectory(dir, entry);
}

export function moveTree(
  base: Base,
  from: Tree,
  to: Tree,
  mode: "replace" | "keep" | "exchange",
): StorageRoutine<void> {
  return rename(directoryOf(base, from), from.entry, directoryOf(base, to), to.entry, mode);
}

/** Gives a plain directory an unused real name, and atomically leaves a link in its place. The caller flushes both. */
export function* attachTree(base: Base, tree: Tree, image: ImageId, tag: string): StorageRoutine<void> {
  for (let attempt = 0; base.linkPrefix !== null; attempt++) {
    const entry = versionName(tree.name, image, attempt === 0 ? tag : `${tag}x${attempt}`);
    const target = `${base.linkPrefix}${entry}` as ByteString;
    if ((yield* unless("exists", makeLink(base.hidden, entry, target))) === null) continue;
    try {
      yield* exchangeWithLink(base, tree, hiddenTree(tree.name, entry));
      return;
    } catch (failure) {
      yield* orElse(undefined, unlink(base.hidden, entry));
      throw failure;
    }
  }
}

/** Reverses `attachTree`: the tree loses its real name `entry`, and atomically replaces its link. */
export function* detachTree(base: Base, tree: Tree, entry: FileName): StorageRoutine<void> {
  const exists = (yield* statIfPresent(base.hidden, entry))?.kind === "directory";
  if (exists) yield* exchangeWithLink(base, hiddenTree(tree.name, entry), tree);
  yield* exists ? unlink(base.hidden, entry) : unlink(directoryOf(base, tree), tree.entry);
}

/** XFS re-dates a directory whose parent changes, but the time of a live tree identifies it. */
function exchangeWithLink(base: Base, directory: Tree, link: Tree): StorageRoutine<void> {
  if (directory.isLive === link.isLive) return moveTree(base, directory, link, "exchange");
  return using(openDirectory(directoryOf(base, directory), directory.entry), function* (dir) {
    const { modifiedMs } = yield* stat(dir);
    yield* moveTree(base, directory, link, "exchange");
    if (Number.isInteger(modifiedMs) && (yield* stat(dir)).modifiedMs !== modifiedMs)
      yield* setTimes(dir, modifiedMs);
  });
}
