/**
 * Opens the base directory of an image, and the trees in it.
 *
 * Any directory from the configured directory down to the base directory may be a mount point, and this is the only
 * code that crosses those mounts. All other opens below an image directory stop at mount points (`MountPolicy`),
 * including the open of a tree itself.
 */
import { nameOf } from "../../core/model/ids.ts";
import {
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
  listMounts,
  orElse,
  stat,
} from "./syscalls.ts";
import { basePathOf, imageName, stageName, partsOfPath } from "./on-disk-names.ts";
import type { ImageLocation } from "../disk-requests.ts";
import type { ByteString } from "../../core/base/text.ts";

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

/** Opens the base directory of an image, runs `use` on it, and closes it. */
export function* usingBase<T>(place: ImageLocation, use: DirectoryRoutine<T>): StorageRoutine<T> {
  return yield* usingPath(yield* rootOf(place), basePathOf(place.path), use, "cross");
}

/**
 * Like `usingBase`, but returns null if the base directory, or a name that `use` needs, is missing. A missing
 * configured directory still fails: its file system may not be mounted, so nothing is known about the trees in it.
 */
export function* usingBaseIfPresent<T>(
  place: ImageLocation,
  use: DirectoryRoutine<T>,
): StorageRoutine<T | null> {
  const top = yield* rootOf(place);
  return yield* unless("missing", usingPath(top, basePathOf(place.path), use, "cross"));
}

/** Like `usingBase`, but first creates any missing directories. The commit makes them durable. */
export function* usingCreatedBase<T>(place: ImageLocation, use: DirectoryRoutine<T>): StorageRoutine<T> {
  return yield* usingPathAndParents(yield* rootOf(place), basePathOf(place.path), "create", use, "cross");
}

/** Like `usingBase`, but also passes the base directory's parents, up to the configured directory. */
export function* usingBaseAndParents<T>(
  place: ImageLocation,
  use: NestedDirectoryRoutine<T>,
): StorageRoutine<T> {
  return yield* usingPathAndParents(yield* rootOf(place), basePathOf(place.path), "fail", use, "cross");
}

/** Runs `use` on the directory tree of a stage, or on the committed tree if `stage` is null. */
export function usingTree<T>(
  place: ImageLocation,
  stage: string | null,
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  const name = nameOf(place.path);
  const tree = stage === null ? imageName(name) : stageName(name, stage);
  return usingBase(place, (base) => usingPath(base, [tree], use));
}
