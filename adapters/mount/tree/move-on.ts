/**
 * Switches the tree to another version, or back to its own version without the local changes.
 *
 * An inode that Linux still references keeps its path if the new version has the same thing there: a directory, or a
 * file with identical content. Otherwise the inode is unlinked from the tree, and keeps its old content until Linux
 * forgets it.
 */
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../../kernel/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/index/view.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { isSameTree } from "../client-blocks.ts";
import type { Ino } from "../file-system.ts";
import { modeOfKind } from "./modes.ts";
import { createNames, type Names } from "./names.ts";
import {
  type DirectoryNode,
  type Node,
  type Nodes,
  nodeOf,
  NO_PLACES,
  type Shown,
  targetOfEntry,
} from "./nodes.ts";
import { hasSameBytes } from "./same.ts";

/**
 * The cache entries in Linux that must be invalidated after a version switch. The old version stays open until Linux
 * forgets these names.
 */
export type Outdated = {
  /** Names that now refer to a different inode, or no longer exist. */
  readonly names: readonly { readonly directory: Ino; readonly name: ByteString }[];
  /** Directories whose listing may have changed. */
  readonly directories: readonly Ino[];
};

/**
 * The numbers of the directory at one path in the new version (`next`) and in the uploaded tree (`own`), or -1 if
 * absent.
 */
type Bases = { readonly next: number; readonly uploaded: number };

/**
 * @param uploaded the tree as we uploaded it, whose changes the new version contains, possibly merged with others; null
 *   if it contains none of our changes
 */
export function moveOn(nodes: Nodes, shown: Shown, uploaded: IndexBody | null): Outdated {
  const names: { readonly directory: Ino; readonly name: ByteString }[] = [];
  const directories: Ino[] = [];
  const { index } = shown;
  // Usually nothing was merged, so the two trees are equal and can share one name table.
  const own = uploaded === null || isSameTree(uploaded, index) ? shown.names : createNames(uploaded);
  for (let entry = 1; entry < nodes.lookupCounts.length; entry++) if (nodes.lookupCounts[entry] !== 0) nodeOf(nodes, entry);
  nodes.byBase = new Map();
  /**
   * Files that had several hard links. The inode keeps the first matching name, and the other names become separate
   * files.
   */
  const parted = new Set<Node>();

  /** @param ownEntry  the entry at the same path in the uploaded tree, or -1 */
  function isSame(node: Node, entry: number, ownEntry: number): boolean {
    const kind = kindOf(index, entry);
    if (node.kind === "directory") return kind === KIND_DIRECTORY;
    if (node.kind === "link") return kind === KIND_LINK && targetOfEntry(shown, entry) === node.target;
    const { base, size, local } = node;
    if (kind === KIND_DIRECTORY || kind === KIND_LINK || size !== sizeOf(index, entry)) return false;
    if (local !== null)
      return uploaded !== null && ownEntry >= 0 && hasSameBytes(uploaded, ownEntry, index, entry);
    return base !== null && base.size === size && hasSameBytes(base.mounted.index, base.entry, index, entry);
  }

  /** Advances a directory's mtime, because Linux rereads a listing only if the mtime has changed. */
  function renewTime(directory: DirectoryNode, entry: number): void {
    const [next, later] = [shown.modified[entry] ?? 0n, directory.modifiedNs + 1n];
    directory.modifiedNs = next > later ? next : later;
    shown.modified[entry] = directory.modifiedNs;
  }

  function keep(node: Node, entry: number, bases: Bases): void {
    node.isReplaced = false;
    if (node.otherLinks.length > 0) parted.add(node);
    node.otherLinks = NO_PLACES;
    const isOurs = uploaded !== null && (node.kind !== "directory" || hasSameNames(own, shown.names, bases));
    if (isOurs) shown.modified[entry] = node.modifiedNs;
    else if (node.kind === "directory") renewTime(node, entry);
    else node.modifiedNs = shown.modified[entry] ?? 0n;
    node.mode = modeOfKind(kindOf(index, entry));
    if (node.kind === "file") {
      node.local = null;
      node.base = { mounted: shown, entry, size: node.size };
    }
    if (node.kind === "directory") node.base = bases.next;
  }

  function leave(node: Node, directory: Ino, name: ByteString): void {
    if (node.lookupCount > 0) names.push({ directory, name });
    if (parted.has(node)) return;
    node.parent = null;
    node.isReplaced = true;
    if (node.kind === "directory") node.base = -1;
  }

  function moveNames(directory: DirectoryNode, { next, uploaded: ownBase }: Bases): void {
    const before = [...directory.overrides];
    directory.overrides.clear();
    for (const [name, node] of before) {
      if (node === null) continue;
      const entry = next < 0 ? -1 : shown.names.find(next, name);
      const ownEntry = ownBase < 0 ? -1 : own.find(ownBase, name);
      const fits = entry >= 0 && isSame(node, entry, ownEntry);
      const isKept = fits && !parted.has(node);
      if (fits && !isKept && uploaded !== null) shown.modified[entry] = node.modifiedNs;
      const inner = {
        next: isKept ? directoryAt(index, entry) : -1,
        uploaded: ownEntry < 0 ? -1 : directoryAt(uploaded ?? index, ownEntry),
      };
      if (node.kind === "directory") moveNames(node, inner);
      if (isKept) {
        keep(node, entry, inner);
        [node.parent, node.name] = [directory, name];
      } else leave(node, directory.ino, name);
      const hasNodes = node.kind === "directory" && node.overrides.size > 0;
      if (node.lookupCount <= 0 && !hasNodes) nodes.all.delete(node.ino);
      else if (isKept) stay(directory, node);
    }
  }

  function stay(directory: DirectoryNode, node: Node): void {
    directory.overrides.set(node.name, node);
    if (node.kind !== "directory") return;
    nodes.byBase.set(node.base, node);
    directories.push(node.ino);
  }

  const top = { next: 0, uploaded: 0 };
  moveNames(nodes.root, top);
  keep(nodes.root, 0, top);
  nodes.byBase.set(0, nodes.root);
  directories.push(nodes.root.ino);
  nodes.mounted = shown;
  nodes.lookupCounts = new Uint32Array(index.entryCount);
  nodes.nextIno = shown.firstIno + index.entryCount;
  return { names, directories };
}

/** Returns the directory number of an entry, or -1 if the entry is not a directory. */
function directoryAt(index: IndexBody, entry: number): number {
  return kindOf(index, entry) === KIND_DIRECTORY ? (index.directoryOf[entry] ?? -1) : -1;
}

function hasSameNames(uploaded: Names, names: Names, { next, uploaded: own }: Bases): boolean {
  if (uploaded === names) return true;
  if (own < 0) return false;
  const [before, after] = [uploaded.list(own), names.list(next)];
  return before.length === after.length && before.every(({ name }, at) => name === after[at]?.name);
}
