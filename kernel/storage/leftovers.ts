/** What only a process that has ended can have been working on. Foreign trees stay for their owner. */
import { nameOf, type VPath } from "../ids.ts";
import type { ByteString } from "../text.ts";
import type { FileName, Handle, StorageProgram } from "./call.ts";
import { list, openDirectory, orElse, statName, sync, unless, using, usingPath } from "./calls.ts";
import { FOREIGN, INDEX_FOLDERS, parseTag, stageName, TEMPORARY } from "./names.ts";
import { below } from "./other-levels.ts";
import { removeTree } from "./remove-tree.ts";
import type { LeftTree } from "./request.ts";

/** Of a base directory: its large trees are noted in `left`, and deleted while the server serves. A spare is such a tree. */
export type Postponing = { readonly base: VPath; readonly entriesMin: number; readonly left: LeftTree[] };

export function* sweep(dir: Handle, live: ReadonlySet<FileName>, later?: Postponing): StorageProgram<void> {
  const isLeft = (name: FileName): boolean =>
    name.startsWith(TEMPORARY) && !name.startsWith(FOREIGN) && !live.has(name);
  const left = (yield* list(dir)).filter(isLeft);
  // Another try may have just given it that name: after a power cut it would be back under the one before, without its files.
  if (left.length > 0) yield* sync(dir);
  for (const name of left)
    if (later === undefined || !(yield* isPostponed(dir, name, later))) yield* removeTree(dir, name);
}

function* isPostponed(
  dir: Handle,
  name: FileName,
  { base, entriesMin, left }: Postponing,
): StorageProgram<boolean> {
  const dot = name.lastIndexOf(".");
  const path = below(base, name.slice(TEMPORARY.length, dot) as ByteString);
  const stage = parseTag(name.slice(dot + 1));
  if (path === null || stage === null || stageName(nameOf(path), stage) !== name) return false;
  if ((yield* countEntries(dir, name, entriesMin)) < entriesMin) return false;
  left.push({ path, stage });
  return true;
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

export function* sweepIndexes(db: Handle): StorageProgram<void> {
  yield* unless("missing", usingPath(db, INDEX_FOLDERS, sweepFolders));
}

function* sweepFolders(indexes: Handle): StorageProgram<void> {
  for (const name of yield* list(indexes)) {
    if ((yield* statName(indexes, name)).kind !== "directory") continue;
    yield* using(openDirectory(indexes, name), (dir) => sweep(dir, new Set()));
  }
}
