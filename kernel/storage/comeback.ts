/**
 * An image that comes back to its path, where a kept version has all of it. Its files are read and linked. Those of a large image are
 * linked unread, so that its rollback takes no longer; the server reads the image soon after (`kernel/history/`).
 *
 *   the same file as in the present version   keeps its time
 *   a file with links in hidden trees alone    gets a later time: no reader finds it under another name
 *   a file that another image has              copied, as in any other upload (`file-times.ts`)
 *   a file that cannot be linked               copied and verified block by block (`reuse.ts`), as after `chmod -R` or `chown -R`
 */
import type { PackedIndex } from "../index/packed.ts";
import { pathOf } from "../index/view.ts";
import type { FileName, FileStat, Handle, StorageProgram } from "./call.ts";
import { orElse, statName, usingPath } from "./calls.ts";
import { partsOfPath, stageName } from "./names.ts";
import type { Comeback } from "./request.ts";

/** In the folder `base`: the kept tree of the image, and all trees of its path that have no name for readers. */
export type Hidden = {
  readonly base: Handle;
  readonly kept: FileName;
  readonly trees: readonly FileName[];
};

export function hiddenOf(base: Handle, name: string, { kept, hidden }: Comeback): Hidden {
  return { base, kept: stageName(name, kept), trees: hidden.map((stage) => stageName(name, stage)) };
}

/** Whether all other names of a file of the stage are in hidden trees. */
export function* isHiddenFile(
  { base, trees }: Hidden,
  index: PackedIndex,
  entry: number,
  { identity, links }: FileStat,
): StorageProgram<boolean> {
  const folders = partsOfPath(pathOf(index, entry)).slice(0, -1);
  const [name] = partsOfPath(pathOf(index, entry)).slice(-1);
  let known = 1;
  for (const tree of name === undefined ? [] : trees) {
    const twin = usingPath(base, [tree, ...folders], (folder) => statName(folder, name as FileName));
    if ((yield* orElse(null, twin))?.identity === identity) known += 1;
  }
  return known === links;
}
