/**
 * Opens the base directory of an image, and the trees in it.
 *
 * Any directory from the configured directory down to the base directory may be a mount point, and this is the only
 * code that crosses those mounts. All other opens below an image directory stop at mount points (`MountPolicy`),
 * including the open of a tree itself.
 */
import { nameOf } from "../ids.ts";
import type { Handle, StorageProgram } from "./call.ts";
import { imagesRoot, unless, usingMadePath, usingPath } from "./calls.ts";
import { imageFolders, imageName, stageName } from "./names.ts";
import type { Place } from "./request.ts";

type Use<T> = (dir: Handle) => StorageProgram<T>;

/** Opens the base directory of an image, runs `use` on it, and closes it. */
export function* usingBase<T>({ root, path }: Place, use: Use<T>): StorageProgram<T> {
  return yield* usingPath(yield* imagesRoot(root), imageFolders(path), use, "cross");
}

/**
 * Like `usingBase`, but returns null if the base directory, or a name that `use` needs, is missing. A missing
 * configured directory still fails: its file system may not be mounted, so nothing is known about the trees in it.
 */
export function* usingBaseIfPresent<T>({ root, path }: Place, use: Use<T>): StorageProgram<T | null> {
  const top = yield* imagesRoot(root);
  return yield* unless("missing", usingPath(top, imageFolders(path), use, "cross"));
}

/** Like `usingBase`, but first creates any missing directories durably. */
export function* usingMadeBase<T>({ root, path }: Place, use: Use<T>): StorageProgram<T> {
  return yield* usingMadePath(yield* imagesRoot(root), imageFolders(path), use, "cross");
}

/** Runs `use` on the directory tree of a stage, or on the committed tree if `stage` is null. */
export function usingTree<T>(place: Place, stage: string | null, use: Use<T>): StorageProgram<T> {
  const name = nameOf(place.path);
  const tree = stage === null ? imageName(name) : stageName(name, stage);
  return usingBase(place, (base) => usingPath(base, [tree], use));
}
