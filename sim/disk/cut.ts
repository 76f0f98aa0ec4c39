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
import { assert } from "../../kernel/assert.ts";
import type { FileName, RootName } from "../../kernel/storage/call.ts";
import {
  apply,
  type Below,
  type DirectoryNode,
  directoriesOf,
  type Edit,
  type FileNode,
  type Node,
} from "./node.ts";

export type CrashModel = "weak" | "ordered";
/** An atomic change to directory entries. `number` increases with each operation. */
export type Operation = { readonly number: number; readonly edits: readonly Edit[]; synced: boolean };
/** The contents of a disk: the directory tree of each root. */
export type DiskImage = ReadonlyMap<RootName, DirectoryNode>;

export type Cut = {
  readonly roots: DiskImage;
  /** All directory operations that have not yet been applied to the `base` entries of their directories. */
  readonly operations: readonly Operation[];
  readonly how: CrashModel;
  /** The random source that decides which unsynced changes survive. */
  readonly below: Below;
  /** Returns the state of one file after the power cut. */
  readonly settle: (node: FileNode, below: Below) => FileNode;
};

/** Returns the contents of the disk after the power cut, as a copy. The original disk is not modified. */
export function leftByCut({ roots, operations, how, below, settle }: Cut): DiskImage {
  const changed = new Map<DirectoryNode, Map<FileName, Node>>();
  for (const { edits } of how === "weak" ? anySubset(operations, below) : prefix(operations, below))
    for (const edit of edits) apply(entriesIn(changed, edit.dir), edit);
  const made = new Map<Node, Node>();
  const out = new Map<RootName, DirectoryNode>();
  const walk: { readonly from: DirectoryNode; readonly to: DirectoryNode }[] = [];
  const enter = (from: DirectoryNode, parent: DirectoryNode | null): DirectoryNode => {
    assert(!made.has(from), "a directory has exactly one parent");
    const to: DirectoryNode = { ...from, entries: new Map(), base: new Map(), parent, removed: false };
    made.set(from, to);
    walk.push({ from, to });
    return to;
  };
  const leafOf = (from: Exclude<Node, DirectoryNode>): Node => {
    const known = made.get(from);
    if (known !== undefined) return known;
    const to: Node = from.kind === "file" ? settle(from, below) : { ...from };
    to.links = 0;
    made.set(from, to);
    return to;
  };
  for (const [root, dir] of roots) out.set(root, enter(dir, null));
  for (let at = walk.pop(); at !== undefined; at = walk.pop()) {
    for (const [name, node] of changed.get(at.from) ?? at.from.base) {
      const to = node.kind === "directory" ? enter(node, at.to) : leafOf(node);
      if (to.kind !== "directory") to.links += 1;
      at.to.entries.set(name, to);
      at.to.base.set(name, to);
    }
  }
  return out;
}

function entriesIn(
  changed: Map<DirectoryNode, Map<FileName, Node>>,
  dir: DirectoryNode,
): Map<FileName, Node> {
  const found = changed.get(dir) ?? new Map(dir.base);
  changed.set(dir, found);
  return found;
}

function anySubset(operations: readonly Operation[], below: Below): readonly Operation[] {
  const changed = new Map<DirectoryNode, Map<FileName, Node>>();
  return operations.filter((each) => {
    const lucky = each.synced || below(2) === 0;
    const possible = each.edits.every((edit) => {
      const now = entriesIn(changed, edit.dir).get(edit.name) ?? null;
      const aboutDirectory = directoriesOf(edit).length > 0 || now?.kind === "directory";
      return !aboutDirectory || now === edit.from;
    });
    assert(possible || !each.synced, "a synced operation can always be replayed");
    if (!lucky || !possible) return false;
    for (const edit of each.edits) apply(entriesIn(changed, edit.dir), edit);
    return true;
  });
}

function prefix(operations: readonly Operation[], below: Below): readonly Operation[] {
  const least = operations.findLastIndex((each) => each.synced) + 1;
  return operations.slice(0, least + below(operations.length - least + 1));
}
