/**
 * Startup cleanup: deletes the temporary files and trees that an earlier process left behind. Foreign trees are
 * preserved for their owners.
 *
 * A leftover that cannot be deleted does not stop the cleanup. It is returned, so that the server can report it and
 * retry.
 */
import { nameOf, type VPath } from "../../core/model/ids.ts";
import type { ByteString } from "../../core/base/text.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "../io/syscall-types.ts";
import { list, openDirectory, orElse, sync, using } from "../io/syscalls.ts";
import {
  FOREIGN_PREFIX,
  parseTag,
  stageName,
  TEMPORARY_PREFIX,
  TRASH_PREFIX,
  trashName,
} from "../io/on-disk-names.ts";
import { childPathOf } from "../database/num-levels-conflicts.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { LeftoverTree } from "../disk-results.ts";

/**
 * Options for deferring deletion in a base directory. Large trees, such as spare trees, are added to `left` and deleted
 * in the background after startup.
 */
export type DeferredDeletion = {
  readonly base: VPath;
  readonly entriesMin: number;
  readonly left: LeftoverTree[];
};

export type UndeletedEntry = { readonly name: FileName; readonly failure: FsFailure };

/** Deletes the temporary names in `dir` that are not in `live`, and returns the names that it could not delete. */
export function* deleteLeftovers(
  dir: Handle,
  live: ReadonlySet<FileName>,
  deferral?: DeferredDeletion,
): StorageRoutine<readonly UndeletedEntry[]> {
  const isLeftover = (name: FileName): boolean =>
    name.startsWith(TEMPORARY_PREFIX) && !name.startsWith(FOREIGN_PREFIX) && !live.has(name);
  const leftovers = (yield* list(dir)).filter(isLeftover);
  // Sync the directory before deleting, so that any recent rename is durable. Otherwise a power failure could bring a
  // tree back under its previous name with its files deleted.
  if (leftovers.length > 0) yield* sync(dir);
  const immediate: FileName[] = [];
  for (const name of leftovers)
    if (deferral === undefined || !(yield* tryDeferDeletion(dir, name, live, deferral))) immediate.push(name);
  return yield* removeEach(dir, immediate);
}

export function* removeEach(
  dir: Handle,
  names: readonly FileName[],
): StorageRoutine<readonly UndeletedEntry[]> {
  const undeleted: UndeletedEntry[] = [];
  for (const name of names) {
    try {
      yield* removeTree(dir, name);
    } catch (failure) {
      if (!(failure instanceof FsFailure)) throw failure;
      undeleted.push({ name, failure });
    }
  }
  return undeleted;
}

function* tryDeferDeletion(
  dir: Handle,
  name: FileName,
  live: ReadonlySet<FileName>,
  { base, entriesMin, left }: DeferredDeletion,
): StorageRoutine<boolean> {
  // A name such as `.tmp.old.a.1` is ambiguous: it could be a replaced tree of image `a`, or a stage of image `old.a`.
  // We assume the former, because cleaning up `a` deletes it either way, without renaming it again.
  const tree =
    parseTree(base, name, TRASH_PREFIX, trashName) ?? parseTree(base, name, TEMPORARY_PREFIX, stageName);
  if (tree === null || live.has(stageName(nameOf(tree.path), tree.stage))) return false;
  if ((yield* countEntries(dir, name, entriesMin)) < entriesMin) return false;
  left.push(tree);
  return true;
}

function parseTree(
  base: VPath,
  name: FileName,
  prefix: string,
  format: (image: string, stage: string) => FileName,
): LeftoverTree | null {
  const dot = name.lastIndexOf(".");
  const path = childPathOf(base, name.slice(prefix.length, dot) as ByteString);
  const stage = parseTag(name.slice(dot + 1));
  return path !== null && stage !== null && format(nameOf(path), stage) === name ? { path, stage } : null;
}

/**
 * Counts the entries below a name recursively, stopping at `limit`. Returns 0 if the name is not a directory or cannot
 * be listed.
 */
function countEntries(dir: Handle, name: FileName, limit: number): StorageRoutine<number> {
  return orElse(
    0,
    using(openDirectory(dir, name), function* (inner) {
      const names = yield* list(inner);
      let count = names.length;
      for (const each of names) if (count < limit) count += yield* countEntries(inner, each, limit - count);
      return count;
    }),
  );
}
