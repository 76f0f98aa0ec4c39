/**
 * Detects files that a hook command has modified in a tree. Unchanged files of a new version are hard links into other
 * images, so writing to one corrupts those images too, even if its size stays the same.
 *
 * Each file gets one stat call, and is read only if its timestamps suggest a write. The server sets modification times
 * in whole milliseconds, which an ordinary write or a copied timestamp almost never produces. Adding or removing a hard
 * link changes only the ctime.
 */
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import { kindOf, pathOf, sizeOf } from "../../core/index/accessors.ts";
import type { ByteString } from "../../core/base/text.ts";
import { usingTree } from "../io/base-directory.ts";
import type { FileName, FileStat, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, close, list, listMounts, statName, unlessMounted } from "../io/syscalls.ts";
import { openPreviousDirectory } from "../commit/file-times.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  modeOf,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { isMounted, leadsToMount, type MountPoints } from "../io/mount-points.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { ModifiedPaths } from "../disk-results.ts";
import { entryDiffersFromIndex } from "./verify-tree.ts";

const FILES_PER_CHECKPOINT = 64;
/**
 * Maximum number of modified files to report, and separately of files that are not in the image. An error message needs
 * only a few examples.
 */
const REPORTED_PATHS_MAX = 10;

type TreeScan = {
  readonly since: number;
  readonly mounts: MountPoints;
  readonly found: { readonly [Kind in keyof ModifiedPaths]: ByteString[] };
};

export function* findModifiedPaths(
  db: RootName,
  { place, image, stage, since }: DiskRequest<"find_written">,
): StorageRoutine<ModifiedPaths> {
  const index = yield* loadCachedIndex(db, image);
  const found: TreeScan["found"] = { files: [], others: [] };
  const scan = usingTree(place, stage, function* (tree) {
    yield* scanDirectory(tree, rootDirectoryOf(index), { since, mounts: yield* listMounts(tree), found });
  });
  yield* unlessMounted(scan);
  return found;
}

function* scanDirectory(dir: Handle, directory: IndexDirectory, scan: TreeScan): StorageRoutine<void> {
  const { since, mounts, found } = scan;
  const { index } = directory;
  const names = new Set(yield* list(dir));
  for (let at = directory.first; at < directory.end && found.files.length < REPORTED_PATHS_MAX; at++) {
    if ((at - directory.first) % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    const name = entryName(index, at);
    const isListed = names.delete(name);
    if (isMounted(mounts, directory, name)) continue;
    if (!isListed || (yield* isModified(dir, name, index, at, since))) found.files.push(pathOf(index, at));
  }
  for (const inner of subdirectoriesIn(directory)) {
    if (found.files.length >= REPORTED_PATHS_MAX) continue;
    names.delete(inner.name);
    if (isMounted(mounts, directory, inner.name)) continue;
    const handle = yield* openPreviousDirectory(dir, inner.name);
    if (handle === null) {
      found.files.push(inner.prefix);
      continue;
    }
    try {
      yield* scanDirectory(handle, inner, scan);
    } finally {
      yield* close(handle);
    }
  }
  // If the scan stopped early at the reporting limit, the names that it did not reach may belong to the image, so do
  // not report them as extra files.
  if (found.files.length >= REPORTED_PATHS_MAX) return;
  for (const name of [...names]
    .filter((each) => !leadsToMount(mounts, directory, each))
    .slice(0, REPORTED_PATHS_MAX - found.others.length))
    found.others.push(`${directory.prefix}${name}` as ByteString);
}

function* isModified(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
  since: number,
): StorageRoutine<boolean> {
  if (kindOf(index, at) !== KIND_LINK) {
    const file = yield* statName(dir, name);
    if (file.kind !== "file" || file.size !== sizeOf(index, at) || file.mode !== modeOf(index, at))
      return true;
    if (!wasWritten(file, since)) return false;
  }
  return yield* entryDiffersFromIndex(dir, name, index, at);
}

function wasWritten({ modifiedMs, changedMs }: FileStat, since: number): boolean {
  return changedMs >= since && (modifiedMs >= since || !Number.isInteger(modifiedMs));
}
