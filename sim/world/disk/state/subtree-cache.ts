/**
 * Caches snapshots of the visible subtrees of a disk, so that invariants walk a subtree again only after it has changed.
 */
import type { FileName } from "../../../../kernel/storage/io/syscall-types.ts";
import {
  descendants,
  type DirectoryNode,
  entryOf,
  type FileNode,
  type Inode,
  type TreeEntry,
} from "./inodes.ts";
import { getOrCreate } from "../../../invariants/tables.ts";

/** A snapshot of the tree at one path. The cache returns the same object until the tree changes. */
export type Subtree = {
  readonly kind: Inode["kind"];
  /** All descendants, keyed by relative path. Empty unless the subtree is a directory. */
  readonly entries: ReadonlyMap<string, TreeEntry>;
  /** Inode numbers of the subdirectories, keyed by relative path. The key "" is the subtree itself. */
  readonly directories: ReadonlyMap<string, number>;
};

type CachedSubtree = {
  readonly top: Inode;
  readonly version: number;
  readonly subtree: Subtree;
  readonly files: readonly { readonly file: FileNode; readonly entry: TreeEntry }[];
};

/** Returns a function that gives the subtree at `path` (one byte per character), or null if the path does not exist. */
export function createSubtreeCache(): (root: DirectoryNode, path: string) => Subtree | null {
  const cache = new Map<DirectoryNode, Map<string, CachedSubtree>>();
  return (root, path) => {
    const top = nodeAt(root, path);
    if (top === null) return null;
    const byPath = getOrCreate(cache, root, () => new Map());
    const cached = byPath.get(path);
    if (cached !== undefined && isFresh(cached, top)) return cached.subtree;
    const snapshot = snapshotSubtree(top);
    byPath.set(path, snapshot);
    return snapshot.subtree;
  };
}

/** Returns the inode at `path`, or null if a component is missing or an ancestor is not a directory. */
export function nodeAt(root: DirectoryNode, path: string): Inode | null {
  let node: Inode = root;
  for (const name of path.split("/")) {
    const next: Inode | undefined =
      node.kind === "directory" ? node.entries.get(name as FileName) : undefined;
    if (next === undefined) return null;
    node = next;
  }
  return node;
}

function snapshotSubtree(top: Inode): CachedSubtree {
  const entries = new Map<string, TreeEntry>();
  const files: { readonly file: FileNode; readonly entry: TreeEntry }[] = [];
  const directories = new Map([["", top.id]]);
  for (const { path, node } of top.kind === "directory" ? descendants(top) : []) {
    const entry = entryOf(node);
    entries.set(path, entry);
    if (node.kind === "file") files.push({ file: node, entry });
    if (node.kind === "directory") directories.set(path, node.id);
  }
  return { top, version: versionOf(top), subtree: { kind: top.kind, entries, directories }, files };
}

function isFresh({ top, version, files }: CachedSubtree, current: Inode): boolean {
  if (current !== top || versionOf(current) !== version) return false;
  return files.every(
    ({ file, entry }) =>
      entry.kind === "file" &&
      file.bytes === entry.content &&
      file.mode === entry.mode &&
      file.links === entry.links &&
      file.modified === entry.modified,
  );
}

function versionOf(node: Inode): number {
  return node.kind === "directory" ? node.version : 0;
}
