/**
 * Caches snapshots of the visible subtrees of a disk, so that checkers walk a subtree again only after it has changed.
 */
import type { FileName } from "../../kernel/storage/call.ts";
import {
  descendants,
  type DirectoryNode,
  entryOf,
  type FileNode,
  type Node,
  type TreeEntry,
} from "./node.ts";

/** A snapshot of the tree at one path. The cache returns the same object until the tree changes. */
export type Subtree = {
  readonly kind: Node["kind"];
  /** All descendants, keyed by relative path. Empty unless the subtree is a directory. */
  readonly entries: ReadonlyMap<string, TreeEntry>;
  /** Inode numbers of the subdirectories, keyed by relative path. The key "" is the subtree itself. */
  readonly directories: ReadonlyMap<string, number>;
};

type Look = {
  readonly top: Node;
  readonly version: number;
  readonly subtree: Subtree;
  readonly files: readonly { readonly file: FileNode; readonly entry: TreeEntry }[];
};

export type Looks = {
  /** Returns the subtree at `path` (one byte per character), or null if the path does not exist. */
  at(root: DirectoryNode, path: string): Subtree | null;
};

export function createLooks(): Looks {
  const looks = new Map<DirectoryNode, Map<string, Look>>();

  return {
    at(root, path) {
      const top = nodeAt(root, path);
      if (top === null) return null;
      const known = looks.get(root) ?? new Map<string, Look>();
      looks.set(root, known);
      const before = known.get(path);
      if (before !== undefined && isFresh(before, top)) return before.subtree;
      const look = lookAt(top);
      known.set(path, look);
      return look.subtree;
    },
  };
}

/** Returns the inode at `path`, or null if a component is missing or an ancestor is not a directory. */
export function nodeAt(root: DirectoryNode, path: string): Node | null {
  let node: Node = root;
  for (const name of path.split("/")) {
    const next: Node | undefined = node.kind === "directory" ? node.entries.get(name as FileName) : undefined;
    if (next === undefined) return null;
    node = next;
  }
  return node;
}

function lookAt(top: Node): Look {
  const entries = new Map<string, TreeEntry>();
  const files: { readonly file: FileNode; readonly entry: TreeEntry }[] = [];
  const folders = new Map([["", top.id]]);
  for (const { path, node } of top.kind === "directory" ? descendants(top) : []) {
    const entry = entryOf(node);
    entries.set(path, entry);
    if (node.kind === "file") files.push({ file: node, entry });
    if (node.kind === "directory") folders.set(path, node.id);
  }
  return { top, version: versionOf(top), subtree: { kind: top.kind, entries, directories: folders }, files };
}

function isFresh({ top, version, files }: Look, now: Node): boolean {
  if (now !== top || versionOf(now) !== version) return false;
  return files.every(
    ({ file, entry }) =>
      entry.kind === "file" &&
      file.bytes === entry.content &&
      file.mode === entry.mode &&
      file.links === entry.links &&
      file.modified === entry.modified,
  );
}

function versionOf(node: Node): number {
  return node.kind === "directory" ? node.version : 0;
}
