/**
 * Startup cleanup: deletes the temporary files and trees that an earlier process left behind. Foreign trees are
 * preserved for their owners.
 *
 * A leftover that cannot be deleted does not stop the cleanup. It is returned, so that the server can report it and
 * retry.
 */
import { nameOf, type VPath } from "../ids.ts";
import type { ByteString } from "../text.ts";
import { type FileName, FsFailure, type Handle, type StorageProgram } from "./call.ts";
import { list, openDirectory, orElse, sync, using } from "./calls.ts";
import { FOREIGN, parseTag, stageName, TEMPORARY, TRASH, trashName } from "./names.ts";
import { below } from "./other-levels.ts";
import { removeTree } from "./remove-tree.ts";
import type { LeftTree } from "./request.ts";

/**
 * Options for deferring deletion in a base directory. Large trees, such as spare trees, are added to `left` and deleted
 * in the background after startup.
 */
export type Postponing = { readonly base: VPath; readonly entriesMin: number; readonly left: LeftTree[] };

export type Undeleted = { readonly name: FileName; readonly failure: FsFailure };

/** Deletes the temporary names in `dir` that are not in `live`, and returns the names that it could not delete. */
export function* sweep(
  dir: Handle,
  live: ReadonlySet<FileName>,
  later?: Postponing,
): StorageProgram<readonly Undeleted[]> {
  const isLeft = (name: FileName): boolean =>
    name.startsWith(TEMPORARY) && !name.startsWith(FOREIGN) && !live.has(name);
  const left = (yield* list(dir)).filter(isLeft);
  // Sync any recent rename first. Otherwise a power failure could bring the tree back under its previous name, without
  // its files.
  if (left.length > 0) yield* sync(dir);
  const now: FileName[] = [];
  for (const name of left)
    if (later === undefined || !(yield* isPostponed(dir, name, live, later))) now.push(name);
  return yield* removeEach(dir, now);
}

export function* removeEach(dir: Handle, names: readonly FileName[]): StorageProgram<readonly Undeleted[]> {
  const undeleted: Undeleted[] = [];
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

function* isPostponed(
  dir: Handle,
  name: FileName,
  live: ReadonlySet<FileName>,
  { base, entriesMin, left }: Postponing,
): StorageProgram<boolean> {
  // The name `.tmp.old.a.1` could also be a stage of `old.a`. Cleaning up `a` deletes it in either case, without
  // renaming it again.
  const tree = parseTree(base, name, TRASH, trashName) ?? parseTree(base, name, TEMPORARY, stageName);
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
): LeftTree | null {
  const dot = name.lastIndexOf(".");
  const path = below(base, name.slice(prefix.length, dot) as ByteString);
  const stage = parseTag(name.slice(dot + 1));
  return path !== null && stage !== null && format(nameOf(path), stage) === name ? { path, stage } : null;
}

/**
 * Counts the entries below a name recursively, stopping at `enough`. Returns 0 if the name is not a directory or cannot
 * be listed.
 */
function countEntries(dir: Handle, name: FileName, enough: number): StorageProgram<number> {
  return orElse(
    0,
    using(openDirectory(dir, name), function* (inner) {
      const names = yield* list(inner);
      let count = names.length;
      for (const each of names) if (count < enough) count += yield* countEntries(inner, each, enough - count);
      return count;
    }),
  );
}
