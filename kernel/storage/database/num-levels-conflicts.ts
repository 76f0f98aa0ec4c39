/**
 * Protects images that were stored under a different `num-levels` setting.
 *
 * After that setting changes, an old image may occupy the path of a new parent directory, or an old parent directory
 * the path of a new image. This module finds such images by their state files and upload records. The image that was
 * recorded first is left untouched, and the conflicting request fails.
 */
import { type VPath, joinVPath, keyOf, nameOf, suffixOf } from "../../core/model/ids.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  list,
  openDirectory,
  statName,
  unless,
  using,
  type NestedDirectoryRoutine,
  usingPathAndParents,
  statIfPresent,
} from "../io/syscalls.ts";
import { imageName, uploadRecordFile, keyPathOf, stateFile } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import { usingCreatedDatabase } from "../io/database-directory.ts";

export type StateFileRole = { readonly name: ByteString; readonly of: "state" | "promised" | "floor" };

const SUFFIXES = [
  [".new.state", "promised"],
  [".state", "state"],
  [".floor", "floor"],
] as const;

export function stateFileRoleOf(file: FileName): StateFileRole | null {
  if (file.startsWith(".")) return null;
  for (const [suffix, of] of SUFFIXES) {
    if (!file.endsWith(suffix)) continue;
    const name = file.slice(0, -suffix.length);
    return name === "" ? null : { name: name as ByteString, of };
  }
  return null;
}

/** Appends an on-disk name to a virtual path. Returns null if the result is not a valid path. */
export function childPathOf(path: VPath, name: ByteString): VPath | null {
  const text = textOfByteString(name);
  return text === null ? null : joinVPath(path, text);
}

/** Returns the path of the image that this state file or upload record belongs to, or null for any other file. */
export function recordedImageOf(path: VPath, file: FileName): VPath | null {
  const role = stateFileRoleOf(file);
  return role === null || role.of === "floor" ? null : childPathOf(path, role.name);
}

/**
 * Returns the first image with a state file or upload record anywhere below `path`, whose state directory is `name`.
 * Returns null if there is none.
 */
export function* findRecordedImageBelow(
  dir: Handle,
  name: FileName,
  path: VPath,
): StorageRoutine<VPath | null> {
  const status = yield* statIfPresent(dir, name);
  if (status?.kind !== "directory") return null;
  return yield* using(openDirectory(dir, name), (handle) => findFirstRecordedImage(handle, path));
}

function* findFirstRecordedImage(dir: Handle, path: VPath): StorageRoutine<VPath | null> {
  for (const name of yield* list(dir)) {
    yield* checkpoint();
    const { kind } = yield* statName(dir, name);
    const inner = childPathOf(path, name);
    let found: VPath | null = null;
    if (kind === "file") found = recordedImageOf(path, name);
    if (kind === "directory" && inner !== null)
      found = yield* using(openDirectory(dir, name), (handle) => findFirstRecordedImage(handle, inner));
    if (found !== null) return found;
  }
  return null;
}

/**
 * Fails if the tree at this path contains images from another `num-levels`, which replacing or removing it would
 * delete.
 */
export function* rejectIfContainsImages(states: Handle, path: VPath): StorageRoutine<void> {
  const nested = yield* findRecordedImageBelow(states, imageName(nameOf(path)), path);
  if (nested !== null) rejectLevelConflict(nested);
}

/**
 * Runs `use` on an image's state directory, creating it and its ancestors if necessary. Fails if an ancestor is itself
 * an image, because the new image would be written inside that image's tree.
 */
export function* usingStateDirectory<T>(
  db: RootName,
  path: VPath,
  use: NestedDirectoryRoutine<T>,
): StorageRoutine<T> {
  const ancestors = suffixOf(path).slice(0, -1);
  return yield* usingCreatedDatabase(db, keyPathOf(path), (dir) =>
    usingAncestors(dir, `/${keyOf(path)}`, ancestors, use),
  );
}

function* usingAncestors<T>(
  dir: Handle,
  base: string,
  [name, ...rest]: readonly string[],
  use: NestedDirectoryRoutine<T>,
  parents: readonly Handle[] = [],
): StorageRoutine<T> {
  if (name === undefined) return yield* use(dir, parents);
  const path = `${base}/${name}`;
  // A directory left by an earlier `num-levels` setting may have a name that is too long to append `.state` to. Such a
  // directory cannot be an image.
  if (yield* unless("name_too_long", hasStateOrUploadRecord(dir, name))) rejectLevelConflict(path);
  return yield* usingPathAndParents(dir, [imageName(name)], "create", (inner) =>
    usingAncestors(inner, path, rest, use, [...parents, dir]),
  );
}

export function* hasStateOrUploadRecord(dir: Handle, name: string): StorageRoutine<boolean> {
  for (const file of [stateFile(name), uploadRecordFile(name)])
    if ((yield* statIfPresent(dir, file))?.kind === "file") return true;
  return false;
}

function rejectLevelConflict(path: string): never {
  refuse("images_of_other_levels", `${path} was stored before num-levels was changed`);
}
