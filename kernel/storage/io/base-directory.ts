/**
 * Opens the base directory of an image, and the trees in it.
 *
 * Any directory from the configured directory down to the base directory may be a mount point, and this is the only
 * code that crosses those mounts. All other opens below an image directory stop at mount points (`MountPolicy`),
 * including the open of a tree itself.
 */
import { nameOf } from "../../core/model/ids.ts";
import type { Handle, StorageRoutine } from "./syscall-types.ts";
import { imagesRoot, unless, usingMadePath, usingPath } from "./syscalls.ts";
import { basePathOf, imageName, stageName } from "./on-disk-names.ts";
import type { ImageLocation } from "../disk-requests.ts";

type DirectoryRoutine<T> = (dir: Handle) => StorageRoutine<T>;

/** Opens the base directory of an image, runs `use` on it, and closes it. */
export function* usingBase<T>({ root, path }: ImageLocation, use: DirectoryRoutine<T>): StorageRoutine<T> {
  return yield* usingPath(yield* imagesRoot(root), basePathOf(path), use, "cross");
}

/**
 * Like `usingBase`, but returns null if the base directory, or a name that `use` needs, is missing. A missing
 * configured directory still fails: its file system may not be mounted, so nothing is known about the trees in it.
 */
export function* usingBaseIfPresent<T>(
  { root, path }: ImageLocation,
  use: DirectoryRoutine<T>,
): StorageRoutine<T | null> {
  const top = yield* imagesRoot(root);
  return yield* unless("missing", usingPath(top, basePathOf(path), use, "cross"));
}

/** Like `usingBase`, but first creates any missing directories durably. */
export function* usingCreatedBase<T>(
  { root, path }: ImageLocation,
  use: DirectoryRoutine<T>,
): StorageRoutine<T> {
  return yield* usingMadePath(yield* imagesRoot(root), basePathOf(path), use, "cross");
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
