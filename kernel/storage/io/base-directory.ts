/**
 * Opens the base directory of an image, and the trees in it.
 *
 * Any directory from the configured directory down to the base directory may be a mount point, and this is the only
 * code that crosses those mounts. All other opens below an image directory stop at mount points (`MountPolicy`),
 * including the open of a tree itself.
 */
import { nameOf } from "../../core/model/ids.ts";
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
  type FileStat,
} from "./syscall-types.ts";
import {
  imagesRoot,
  type NestedDirectoryRoutine,
  unless,
  usingPathAndParents,
  usingPath,
  list,
  listMounts,
  orElse,
  stat,
} from "./syscalls.ts";
import { basePathOf, partsOfPath } from "./on-disk-names.ts";
import type { DirectoryLocation, ImageLocation } from "../disk-requests.ts";
import { type ByteString, byteStringOfText } from "../../core/base/text.ts";
import { type Base, locateTree, type Tree, treeOf } from "./trees.ts";

type DirectoryRoutine<T> = (dir: Handle) => StorageRoutine<T>;

/** Opens the configured directory. Fails with `missing` if it is the one underneath an unmounted volume. */
function* rootOf({ root, volume }: ImageLocation): StorageRoutine<Handle> {
  const top = yield* imagesRoot(root);
  const isGone =
    volume === "gone" ||
    (volume?.inner != null && !(yield* listMounts(top)).includes(volume.inner)) ||
    (volume !== undefined &&
      measuredIdentityOf(yield* stat(top)) !== volume.identity &&
      (volume.isStacked === true || !(yield* mayBeMounted(volume.outer))));
  if (isGone) throw new FsFailure("missing", "root", `the volume of ${root} was unmounted`);
  return top;
}

/** Converts `MAJOR:MINOR:LOW:HIGH` from statx(2) to the `DEVICE:INODE` of a disk measurement, as makedev(3) does. */
function measuredIdentityOf({ identity }: FileStat): string {
  const [major = 0n, minor = 0n, low = 0n, high = 0n] = (identity.match(/\d+/g) ?? []).map(BigInt);
  return `${(major << 8n) | (minor & 0xffn) | ((minor >> 8n) << 20n)}:${(high << 32n) | low}`;
}

function* mayBeMounted(mountPoint: ByteString): StorageRoutine<boolean> {
  if (mountPoint === "/") return true;
  const names = partsOfPath(mountPoint);
  // Opening the last component fails with `other_device` if it is a mount point.
  const enter: DirectoryRoutine<unknown> = (parent) => usingPath(parent, names.slice(-1), stat, "stop");
  const entered = usingPath(yield* imagesRoot("/" as RootName), names.slice(0, -1), enter, "cross");
  return (yield* orElse(true, unless("missing", entered))) === true;
}

type BaseRoutine<T> = (base: Base, parents: readonly Handle[]) => StorageRoutine<T>;
type Roots = { readonly top: Handle; readonly versionsTop: Handle | null };

function* rootsOf(location: DirectoryLocation, top: StorageRoutine<Handle>): StorageRoutine<Roots> {
  return {
    top: yield* top,
    versionsTop: location.versions ? yield* imagesRoot(location.versions.root) : null,
  };
}

/** The versions directory mirrors the directories above the images. */
function openBase<T>(
  { versions }: DirectoryLocation,
  { top, versionsTop }: Roots,
  names: readonly FileName[],
  missing: "create" | "fail",
  use: BaseRoutine<T>,
): StorageRoutine<T> {
  const inLive: NestedDirectoryRoutine<T> = (live, parents) => {
    if (versions === undefined || versionsTop === null)
      return use({ live, hidden: live, linkPrefix: null, isPinning: false }, parents);
    const parts = [...names.map(() => ".."), byteStringOfText(versions.link), ...names, ""];
    const layout = { linkPrefix: parts.join("/") as ByteString, isPinning: versions.isPinning === true };
    return usingPathAndParents(versionsTop, names, "create", (hidden, hiddenParents) =>
      use({ live, hidden, ...layout }, [...parents, ...hiddenParents, hidden]),
    );
  };
  return usingPathAndParents(top, names, missing, inLive, "cross");
}

/** Like `usingBase`, for the base directory at `names` below a configured directory. */
export function* usingBaseAt<T>(
  location: DirectoryLocation,
  names: readonly FileName[],
  missing: "create" | "fail",
  use: BaseRoutine<T>,
): StorageRoutine<T> {
  return yield* openBase(location, yield* rootsOf(location, imagesRoot(location.root)), names, missing, use);
}

/** Returns true if the versions directory has an entry for the base directory at `names`, even if that one is missing. */
export function* hasHiddenEntries(
  { versions }: DirectoryLocation,
  names: readonly FileName[],
): StorageRoutine<boolean> {
  if (versions === undefined) return false;
  const entries = yield* unless("missing", usingPath(yield* imagesRoot(versions.root), names, list));
  return entries !== null && entries.length > 0;
}

/**
 * Opens the base directory of an image, runs `use` on it, and closes it. `parents` are the directories that must be
 * flushed before a hidden tree can become visible.
 */
export function* usingBase<T>(place: ImageLocation, use: BaseRoutine<T>): StorageRoutine<T> {
  return yield* openBase(place, yield* rootsOf(place, rootOf(place)), basePathOf(place.path), "fail", use);
}

/**
 * Like `usingBase`, but returns null if the base directory, or a name that `use` needs, is missing. A missing
 * configured directory still fails: its file system may not be mounted, so nothing is known about the trees in it.
 */
export function* usingBaseIfPresent<T>(place: ImageLocation, use: BaseRoutine<T>): StorageRoutine<T | null> {
  const roots = yield* rootsOf(place, rootOf(place));
  return yield* unless("missing", openBase(place, roots, basePathOf(place.path), "fail", use));
}

/** Like `usingBase`, but first creates any missing directories. The commit makes them durable. */
export function* usingCreatedBase<T>(place: ImageLocation, use: BaseRoutine<T>): StorageRoutine<T> {
  return yield* openBase(place, yield* rootsOf(place, rootOf(place)), basePathOf(place.path), "create", use);
}

/** Runs `use` on the directory tree of a stage, or on the committed tree if `stage` is null. */
export function usingTree<T>(
  place: ImageLocation,
  stage: string | null,
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  return usingBase(place, (base) => usingTreePath(base, treeOf(nameOf(place.path), stage), [], use));
}

/** Runs `use` on the directory at `names` below a tree. */
export function* usingTreePath<T>(
  base: Base,
  tree: Tree,
  names: readonly FileName[],
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  const { dir, entry } = yield* locateTree(base, tree);
  return yield* usingPath(dir, [entry, ...names], use);
}
