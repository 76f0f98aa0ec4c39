/**
 * The start-up sweep: deletes the temporary files and trees that an earlier process has left. Foreign trees stay for their owner.
 *
 * A leftover that cannot be deleted does not stop the sweep. It is returned, so that the server reports it and retries.
 */
import { nameOf, type VPath } from "../ids.ts";
import type { ByteString } from "../text.ts";
import { type FileName, FsFailure, type Handle, type StorageProgram } from "./call.ts";
import { list, openDirectory, orElse, sync, using } from "./calls.ts";
import { FOREIGN, parseTag, stageName, TEMPORARY, TRASH, trashName } from "./names.ts";
import { below } from "./other-levels.ts";
import { removeTree } from "./remove-tree.ts";
import type { LeftTree } from "./request.ts";

/** Of a base directory: its large trees are noted in `left`, and deleted while the server serves. A spare is such a tree. */
export type Postponing = { readonly base: VPath; readonly entriesMin: number; readonly left: LeftTree[] };

export type Undeleted = { readonly name: FileName; readonly failure: FsFailure };

export function* sweep(
  dir: Handle,
  live: ReadonlySet<FileName>,
  later?: Postponing,
): StorageProgram<readonly Undeleted[]> {
  const isLeft = (name: FileName): boolean =>
    name.startsWith(TEMPORARY) && !name.startsWith(FOREIGN) && !live.has(name);
  const left = (yield* list(dir)).filter(isLeft);
  // Another try may have just given it that name: after a power cut it would be back under the one before, without its files.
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
  // `.tmp.old.a.1` could also be a stage of `old.a`. A cleanup of `a` deletes it in either case, and does not rename it again.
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

/** Below a name; it stops counting at `enough`. What is no directory, or cannot be listed, has none. */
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
