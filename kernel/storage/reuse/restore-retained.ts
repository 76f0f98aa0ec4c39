/**
 * Restores an image to its path from a retained version, as in a rollback.
 *
 * The retained files are verified and hard-linked into the stage. For a large image, a record in the verified-file cache
 * replaces the read, so that the rollback stays fast. A file that was edited or restored from a backup has no record.
 *
 *   same inode as in the current version   keeps its modification time
 *   linked only from hidden trees          gets a later time, because no reader can see it under another name
 *   shared with a visible or locked tree   copied, as in any other upload (`commit/file-times.ts`)
 *   cannot be linked                       copied and verified block by block (`reuse-local-files.ts`), e.g. after `chmod -R` or `chown -R`
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { pathOf } from "../../core/index/accessors.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { closeAll, orElse, statName, usingPath } from "../io/syscalls.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { RestoreSource } from "../disk-requests.ts";
import { openPreviousTree } from "../commit/file-times.ts";
import { tryLock } from "../io/claim-tree.ts";
import { type Base, openTree, treeOf } from "../io/trees.ts";

/** The open hidden trees of one path: the retained tree being restored, and every tree that no program is using. */
export type HiddenTrees = { readonly retained: Handle | null; readonly trees: readonly Handle[] };

/** Locks the hidden trees while `use` runs. A tree that is in use is left out, so its files are copied instead of re-dated. */
export function* usingHiddenTrees<T>(
  base: Base,
  name: string,
  restore: RestoreSource | null,
  use: (hidden: HiddenTrees | null) => StorageRoutine<T>,
): StorageRoutine<T> {
  if (restore === null) return yield* use(null);
  const opened: Handle[] = [];
  try {
    const retained = yield* openPreviousTree(base, treeOf(name, restore.kept));
    if (retained !== null) opened.push(retained);
    const trees: Handle[] = [];
    for (const stage of restore.hidden) {
      const tree = yield* orElse(null, openTree(base, treeOf(name, stage)));
      if (tree !== null) opened.push(tree);
      if (tree !== null && (yield* orElse(false, tryLock(tree)))) trees.push(tree);
    }
    return yield* use({ retained, trees });
  } finally {
    yield* closeAll(opened);
  }
}

/**
 * Returns true if all other hard links of a staged file are in hidden trees, so that changing its time affects no
 * reader.
 */
export function* isLinkedOnlyFromHiddenTrees(
  { trees }: HiddenTrees,
  index: PackedIndex,
  entry: number,
  { identity, links }: FileStat,
): StorageRoutine<boolean> {
  const directories = partsOfPath(pathOf(index, entry)).slice(0, -1);
  const [name] = partsOfPath(pathOf(index, entry)).slice(-1);
  let linksFound = 1;
  for (const tree of name === undefined ? [] : trees) {
    const statInTree = usingPath(tree, directories, (directory) => statName(directory, name as FileName));
    if ((yield* orElse(null, statInTree))?.identity === identity) linksFound += 1;
  }
  return linksFound === links;
}
