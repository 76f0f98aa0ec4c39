/**
 * Finds the entries that a program has added to the live tree, and that the next version does not have. Such data, for example
 * uploads, goes away with the tree. Only directories that have changed since the commit are listed.
 */
import type { ByteString } from "../../core/base/text.ts";
import { findDirectory, findLeaf } from "../../core/index/accessors.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { hasAssignedTime } from "../commit/foreign-content.ts";
import { statNames, tryStatNames } from "../io/batch-syscalls.ts";
import {
  allNamesIn,
  hasSubdirectories,
  type IndexDirectory,
  rootDirectoryOf,
  subdirectoriesIn,
} from "../io/index-directories.ts";
import { leadsToMount, type MountPoints } from "../io/mount-points.ts";
import { BATCH_FILES_MAX, type Handle, type StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, list, listMounts, orElse, stat, usingPath } from "../io/syscalls.ts";
import type { AddedFiles } from "../disk-results.ts";

type Search = {
  readonly tree: Handle;
  readonly next: PackedIndex;
  /** A directory with an earlier change time is as the commit left it. */
  readonly changedSince: number;
  mounts: MountPoints | null;
  found: AddedFiles | null;
};

export function* findAddedFiles(
  tree: Handle,
  live: PackedIndex,
  next: PackedIndex,
): StorageRoutine<AddedFiles | null> {
  // The commit changed the root last. Once a program has written there, that time is lost.
  const isTouched = !hasAssignedTime(yield* stat(tree));
  const changedSince = isTouched ? -Infinity : ((yield* statNames(tree, [])).settledAtMs[0] ?? -Infinity);
  const search: Search = { tree, next, changedSince, mounts: null, found: null };
  yield* searchDirectory(tree, rootDirectoryOf(live), isTouched, search);
  return search.found;
}

function* searchDirectory(
  dir: Handle,
  directory: IndexDirectory,
  hasChanged: boolean,
  search: Search,
): StorageRoutine<void> {
  if (hasChanged) yield* compareNames(dir, directory, search);
  const subdirectories = subdirectoriesIn(directory);
  for (let from = 0; from < subdirectories.length; from += BATCH_FILES_MAX) {
    const batch = subdirectories.slice(from, from + BATCH_FILES_MAX);
    const status = yield* tryStatNames(
      dir,
      batch.map(({ name }) => name),
    );
    for (const [nth, inner] of batch.entries()) {
      const isChanged = (status?.settledAtMs[nth] ?? Infinity) >= search.changedSince;
      if (!isChanged && !hasSubdirectories(inner)) continue;
      const below = usingPath(dir, [inner.name], (handle) =>
        searchDirectory(handle, inner, isChanged, search),
      );
      yield* orElse(undefined, below);
    }
    yield* checkpoint();
  }
}

function* compareNames(dir: Handle, directory: IndexDirectory, search: Search): StorageRoutine<void> {
  const own = new Set(allNamesIn(directory));
  for (const name of yield* list(dir)) {
    const path = `${directory.prefix}${name}` as ByteString;
    if (own.has(name) || findLeaf(search.next, path) >= 0 || findDirectory(search.next, path) >= 0) continue;
    search.mounts ??= yield* listMounts(search.tree);
    if (leadsToMount(search.mounts, directory, name)) continue; // A volume has a problem of its own.
    search.found = { first: search.found?.first ?? path, count: (search.found?.count ?? 0) + 1 };
  }
}
