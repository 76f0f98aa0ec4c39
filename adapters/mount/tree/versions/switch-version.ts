/**
 * Switches the tree to another version, or back to its own version without the local changes.
 *
 * An inode that Linux still references keeps its path if the new version has the same thing there: a directory, or a
 * file with identical content. Otherwise the inode is unlinked from the tree, and keeps its old content until Linux
 * forgets it.
 */
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../../../kernel/core/index/packed.ts";
import { kindOf, sizeOf } from "../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { isSameTree } from "../../../../kernel/core/index/trees/same-tree.ts";
import type { Ino } from "../../file-system-interface.ts";
import { modeOfKind } from "../file-modes.ts";
import { createNameTable, type NameTable } from "../name-table.ts";
import {
  type DirectoryNode,
  type TreeNode,
  type NodeTable,
  ensureNode,
  NO_LINKS,
  type MountedVersion,
  targetOfEntry,
} from "../nodes.ts";
import { hasSameBytes } from "./compare-entries.ts";

/**
 * The cache entries in Linux that must be invalidated after a version switch. The old version stays open until Linux
 * forgets these names.
 */
export type StaleEntries = {
  /** Names that now refer to a different inode, or no longer exist. */
  readonly names: readonly { readonly directory: Ino; readonly name: ByteString }[];
  /** Directories whose listing may have changed. */
  readonly directories: readonly Ino[];
};

/**
 * The numbers of the directory at one path in the new version (`next`) and in the uploaded tree (`own`), or -1 if
 * absent.
 */
type DirectoryPair = { readonly next: number; readonly uploaded: number };

/**
 * @param uploaded the tree as we uploaded it, whose changes the new version contains, possibly merged with others; null
 *   if it contains none of our changes
 */
export function switchVersion(
  nodes: NodeTable,
  mounted: MountedVersion,
  uploaded: IndexBody | null,
): StaleEntries {
  const names: { readonly directory: Ino; readonly name: ByteString }[] = [];
  const directories: Ino[] = [];
  const { index } = mounted;
  // Unless the upload was merged with other changes, the uploaded tree equals the new version, and the two can share
  // one name table.
  const uploadedNames =
    uploaded === null || isSameTree(uploaded, index) ? mounted.names : createNameTable(uploaded);
  for (let entry = 1; entry < nodes.lookupCounts.length; entry++)
    if (nodes.lookupCounts[entry] !== 0) ensureNode(nodes, entry);
  nodes.byBase = new Map();
  /**
   * Files that had several hard links. The inode keeps the first matching name, and the other names become separate
   * files.
   */
  const splitLinks = new Set<TreeNode>();

  /**
   * @param uploadedEntry  the number of the index entry at the same path in the uploaded tree, or -1 if there is none
   */
  function isSame(node: TreeNode, entry: number, uploadedEntry: number): boolean {
    const kind = kindOf(index, entry);
    if (node.kind === "directory") return kind === KIND_DIRECTORY;
    if (node.kind === "link") return kind === KIND_LINK && targetOfEntry(mounted, entry) === node.target;
    const { base, size, local } = node;
    if (kind === KIND_DIRECTORY || kind === KIND_LINK || size !== sizeOf(index, entry)) return false;
    if (local !== null)
      return uploaded !== null && uploadedEntry >= 0 && hasSameBytes(uploaded, uploadedEntry, index, entry);
    return base !== null && base.size === size && hasSameBytes(base.mounted.index, base.entry, index, entry);
  }

  /** Advances a directory's mtime, because Linux rereads a listing only if the mtime has changed. */
  function advanceMtime(directory: DirectoryNode, entry: number): void {
    const [next, later] = [mounted.modified[entry] ?? 0n, directory.modifiedNs + 1n];
    directory.modifiedNs = next > later ? next : later;
    mounted.modified[entry] = directory.modifiedNs;
  }

  function rebaseNode(node: TreeNode, entry: number, bases: DirectoryPair): void {
    node.isReplaced = false;
    if (node.otherLinks.length > 0) splitLinks.add(node);
    node.otherLinks = NO_LINKS;
    const isFromUpload =
      uploaded !== null && (node.kind !== "directory" || hasSameNames(uploadedNames, mounted.names, bases));
    if (isFromUpload) mounted.modified[entry] = node.modifiedNs;
    else if (node.kind === "directory") advanceMtime(node, entry);
    else node.modifiedNs = mounted.modified[entry] ?? 0n;
    node.mode = modeOfKind(kindOf(index, entry));
    if (node.kind === "file") {
      node.local = null;
      node.base = { mounted, entry, size: node.size };
    }
    if (node.kind === "directory") node.base = bases.next;
  }

  function orphanNode(node: TreeNode, directory: Ino, name: ByteString): void {
    if (node.lookupCount > 0) names.push({ directory, name });
    if (splitLinks.has(node)) return;
    node.parent = null;
    node.isReplaced = true;
    if (node.kind === "directory") node.base = -1;
  }

  function switchDirectory(directory: DirectoryNode, { next, uploaded: uploadedBase }: DirectoryPair): void {
    const before = [...directory.overrides];
    directory.overrides.clear();
    for (const [name, node] of before) {
      if (node === null) continue;
      const entry = next < 0 ? -1 : mounted.names.find(next, name);
      const uploadedEntry = uploadedBase < 0 ? -1 : uploadedNames.find(uploadedBase, name);
      const matches = entry >= 0 && isSame(node, entry, uploadedEntry);
      const isKept = matches && !splitLinks.has(node);
      if (matches && !isKept && uploaded !== null) mounted.modified[entry] = node.modifiedNs;
      const inner = {
        next: isKept ? directoryAt(index, entry) : -1,
        uploaded: uploadedEntry < 0 ? -1 : directoryAt(uploaded ?? index, uploadedEntry),
      };
      if (node.kind === "directory") switchDirectory(node, inner);
      if (isKept) {
        rebaseNode(node, entry, inner);
        [node.parent, node.name] = [directory, name];
      } else orphanNode(node, directory.ino, name);
      const hasNodes = node.kind === "directory" && node.overrides.size > 0;
      if (node.lookupCount <= 0 && !hasNodes) nodes.all.delete(node.ino);
      else if (isKept) retainNode(directory, node);
    }
  }

  function retainNode(directory: DirectoryNode, node: TreeNode): void {
    directory.overrides.set(node.name, node);
    if (node.kind !== "directory") return;
    nodes.byBase.set(node.base, node);
    directories.push(node.ino);
  }

  const top = { next: 0, uploaded: 0 };
  switchDirectory(nodes.root, top);
  rebaseNode(nodes.root, 0, top);
  nodes.byBase.set(0, nodes.root);
  directories.push(nodes.root.ino);
  nodes.mounted = mounted;
  nodes.lookupCounts = new Uint32Array(index.entryCount);
  nodes.nextIno = mounted.firstIno + index.entryCount;
  return { names, directories };
}

/** Returns the directory number of an entry, or -1 if the entry is not a directory. */
function directoryAt(index: IndexBody, entry: number): number {
  return kindOf(index, entry) === KIND_DIRECTORY ? (index.directoryOf[entry] ?? -1) : -1;
}

function hasSameNames(
  uploaded: NameTable,
  names: NameTable,
  { next, uploaded: own }: DirectoryPair,
): boolean {
  if (uploaded === names) return true;
  if (own < 0) return false;
  const [before, after] = [uploaded.list(own), names.list(next)];
  return before.length === after.length && before.every(({ name }, at) => name === after[at]?.name);
}
