/**
 * Computes the state of a simulated disk after a power cut.
 *
 * File data: each 4 KiB page reverts to some point in the file's log of unsynced writes, and may be torn between two
 * such points at a 512-byte boundary. The file size is chosen independently, and any gap reads as zeros.
 *
 * Directory entries: the disk has one log of atomic operations. The `weak` model keeps the synced operations and any
 * subset of the others. The `ordered` model keeps a prefix that includes the last synced operation. Neither corrupts
 * the hierarchy: a directory always has at most one name.
 */
import { assert } from "../../../../kernel/core/base/assert.ts";
import type { FileName, RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import {
  applyDirectoryEdit,
  type RandomBelow,
  type DirectoryNode,
  directoriesInEdit,
  type DirectoryEdit,
  type FileNode,
  type Inode,
} from "../state/inodes.ts";
import { getOrCreate } from "../../../invariants/tables.ts";

export type CrashModel = "weak" | "ordered";
/** An atomic change to directory entries. `number` increases with each operation. */
export type DirectoryOperation = {
  readonly number: number;
  readonly edits: readonly DirectoryEdit[];
  synced: boolean;
};
/** The contents of a disk: the directory tree of each root. */
export type DiskImage = ReadonlyMap<RootName, DirectoryNode>;

/** The directory operations that a power cut has discarded, and the state of each surviving file before and after it. */
export type PowerCutLoss = {
  readonly operations: DirectoryOperation[];
  readonly files: { readonly before: FileNode; readonly after: FileNode }[];
};

export type PowerCutOptions = {
  readonly roots: DiskImage;
  /** The logged directory operations that are not yet part of their directories' durable entries (`base`). */
  readonly operations: readonly DirectoryOperation[];
  readonly how: CrashModel;
  /** The random source that decides which unsynced changes survive. */
  readonly below: RandomBelow;
  /** Returns the state of one file after the power cut. */
  readonly settle: (node: FileNode, below: RandomBelow) => FileNode;
  /** If given, it is filled in. */
  readonly loss?: PowerCutLoss | undefined;
};

/** Returns the contents of the disk after the power cut, as a copy. The original disk is not modified. */
export function imageAfterPowerCut({
  roots,
  operations,
  how,
  below,
  settle,
  loss,
}: PowerCutOptions): DiskImage {
  const changed = new Map<DirectoryNode, Map<FileName, Inode>>();
  const surviving = new Set((how === "weak" ? randomSubset : randomPrefix)(operations, below));
  for (const { edits } of surviving)
    for (const edit of edits) applyDirectoryEdit(entriesIn(changed, edit.dir), edit);
  loss?.operations.push(...operations.filter((each) => !surviving.has(each)));
  const copies = new Map<Inode, Inode>();
  const out = new Map<RootName, DirectoryNode>();
  const walk: { readonly from: DirectoryNode; readonly to: DirectoryNode }[] = [];
  const copyDirectory = (from: DirectoryNode, parent: DirectoryNode | null): DirectoryNode => {
    assert(!copies.has(from), "a directory has exactly one parent");
    const to: DirectoryNode = { ...from, entries: new Map(), base: new Map(), parent, removed: false };
    copies.set(from, to);
    walk.push({ from, to });
    return to;
  };
  const copyLeaf = (from: Exclude<Inode, DirectoryNode>): Inode => {
    const copy = copies.get(from);
    if (copy !== undefined) return copy;
    const to: Inode = from.kind === "file" ? settle(from, below) : { ...from };
    if (from.kind === "file" && to.kind === "file") loss?.files.push({ before: from, after: to });
    to.links = 0;
    copies.set(from, to);
    return to;
  };
  for (const [root, dir] of roots) out.set(root, copyDirectory(dir, null));
  for (let at = walk.pop(); at !== undefined; at = walk.pop()) {
    for (const [name, node] of changed.get(at.from) ?? at.from.base) {
      const to = node.kind === "directory" ? copyDirectory(node, at.to) : copyLeaf(node);
      if (to.kind !== "directory") to.links += 1;
      at.to.entries.set(name, to);
      at.to.base.set(name, to);
    }
  }
  return out;
}

type DirectoryCopies = Map<DirectoryNode, Map<FileName, Inode>>;

/** Returns a modifiable copy of the directory's durable entries. */
export function entriesIn(changed: DirectoryCopies, dir: DirectoryNode): Map<FileName, Inode> {
  return getOrCreate(changed, dir, () => new Map(dir.base));
}

function randomSubset(
  operations: readonly DirectoryOperation[],
  below: RandomBelow,
): readonly DirectoryOperation[] {
  const changed = new Map<DirectoryNode, Map<FileName, Inode>>();
  return operations.filter((each) => {
    const survives = each.synced || below(2) === 0;
    const isApplicable = each.edits.every((edit) => {
      const now = entriesIn(changed, edit.dir).get(edit.name) ?? null;
      const involvesDirectory = directoriesInEdit(edit).length > 0 || now?.kind === "directory";
      return !involvesDirectory || now === edit.from;
    });
    assert(isApplicable || !each.synced, "a synced operation can always be replayed");
    if (!survives || !isApplicable) return false;
    for (const edit of each.edits) applyDirectoryEdit(entriesIn(changed, edit.dir), edit);
    return true;
  });
}

function randomPrefix(
  operations: readonly DirectoryOperation[],
  below: RandomBelow,
): readonly DirectoryOperation[] {
  const minLength = operations.findLastIndex((each) => each.synced) + 1;
  return operations.slice(0, minLength + below(operations.length - minLength + 1));
}
