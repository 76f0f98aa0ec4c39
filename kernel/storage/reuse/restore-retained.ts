/**
 * Restores an image to its path from a retained version, as in a rollback.
 *
 * The retained files are verified and hard-linked into the stage. For a large image, a record in the verified-file cache
 * replaces the read, so that the rollback stays fast. A file that was edited or restored from a backup has no record.
 *
 *   same inode as in the current version   keeps its modification time
 *   linked only from hidden trees          gets a later time, because no reader can see it under another name
 *   shared with another visible image      copied, as in any other upload (`commit/file-times.ts`)
 *   cannot be linked                       copied and verified block by block (`reuse-local-files.ts`), e.g. after `chmod -R` or `chown -R`
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { pathOf } from "../../core/index/accessors.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { orElse, statName, usingPath } from "../io/syscalls.ts";
import { partsOfPath, stageName } from "../io/on-disk-names.ts";
import type { RestoreSource } from "../disk-requests.ts";

/**
 * The hidden trees of one path in the directory `base`: the retained tree being restored, and every tree that readers
 * cannot see.
 */
export type HiddenTrees = {
  readonly base: Handle;
  readonly retained: FileName;
  readonly trees: readonly FileName[];
};

export function hiddenTreesOf(base: Handle, name: string, { kept, hidden }: RestoreSource): HiddenTrees {
  return { base, retained: stageName(name, kept), trees: hidden.map((stage) => stageName(name, stage)) };
}

/**
 * Returns true if all other hard links of a staged file are in hidden trees, so that changing its time affects no
 * reader.
 */
export function* isLinkedOnlyFromHiddenTrees(
  { base, trees }: HiddenTrees,
  index: PackedIndex,
  entry: number,
  { identity, links }: FileStat,
): StorageRoutine<boolean> {
  const directories = partsOfPath(pathOf(index, entry)).slice(0, -1);
  const [name] = partsOfPath(pathOf(index, entry)).slice(-1);
  let linksFound = 1;
  for (const tree of name === undefined ? [] : trees) {
    const statInTree = usingPath(base, [tree, ...directories], (directory) =>
      statName(directory, name as FileName),
    );
    if ((yield* orElse(null, statInTree))?.identity === identity) linksFound += 1;
  }
  return linksFound === links;
}
