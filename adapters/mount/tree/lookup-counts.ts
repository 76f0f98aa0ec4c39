/** Tracks FUSE lookup counts. A node is freed when its count reaches zero, unless it holds local changes. */
import { KIND_EXECUTABLE, KIND_LINK } from "../../../kernel/core/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import type { Ino } from "../file-system-interface.ts";
import { isExecutable, modeOfKind } from "./file-modes.ts";
import { type TreeNode, type NodeTable, type MountedVersion, targetOfEntry } from "./nodes.ts";

export function incrementLookupCount(nodes: NodeTable, ino: Ino): void {
  const node = nodes.all.get(ino);
  if (node !== undefined) node.lookupCount += 1;
  else adjustEntryCount(nodes, ino, 1);
}

/**
 * Decrements an inode's FUSE lookup count. Returns the node if it was already unlinked and is now freed, and null
 * otherwise.
 */
export function decrementLookupCount(nodes: NodeTable, ino: Ino, times: number): TreeNode | null {
  const node = nodes.all.get(ino);
  if (node === undefined) {
    adjustEntryCount(nodes, ino, -times);
    return null;
  }
  node.lookupCount -= times;
  return dropIfUnreferenced(nodes, node);
}

/**
 * Frees a node that has no lookups and no local changes. Returns the node if it was unlinked, so that the caller can
 * release its data.
 */
export function dropIfUnreferenced(nodes: NodeTable, node: TreeNode): TreeNode | null {
  if (node.lookupCount > 0 || node === nodes.root) return null;
  const { parent } = node;
  if (parent !== null && !isUnmodified(nodes.mounted, node)) return null;
  nodes.all.delete(node.ino);
  if (node.kind === "directory" && nodes.byBase.get(node.base) === node) nodes.byBase.delete(node.base);
  if (parent === null) return node;
  parent.overrides.delete(node.name);
  dropIfUnreferenced(nodes, parent);
  return null;
}

/** The parent and name of one link to a node. Each hard link is checked separately. */
type NodeLocation = Pick<TreeNode, "parent" | "name">;

/**
 * Returns true if the version has the same entry under the same name. For a directory, its contents are not compared.
 */
export function matchesVersion(
  mounted: MountedVersion,
  node: TreeNode,
  { parent, name }: NodeLocation = node,
): boolean {
  if (parent === null) return node.kind === "directory" && node.base === 0;
  const entry = parent.base < 0 ? -1 : mounted.names.find(parent.base, name);
  if (entry < 0) return false;
  if (node.kind === "directory") return node.base >= 0 && mounted.names.entryOf(node.base) === entry;
  const kind = kindOf(mounted.index, entry);
  if (node.kind === "link") return kind === KIND_LINK && targetOfEntry(mounted, entry) === node.target;
  const { base, local, mode } = node;
  const hasOriginalContent =
    base?.mounted === mounted && base.entry === entry && base.size === sizeOf(mounted.index, entry);
  return hasOriginalContent && local === null && isExecutable(mode) === (kind === KIND_EXECUTABLE);
}

/** Returns true if the node is identical to its entry in the mounted version, so that it need not be kept in memory. */
function isUnmodified(mounted: MountedVersion, node: TreeNode): boolean {
  if (node.kind === "directory" && node.overrides.size > 0) return false;
  if (node.otherLinks.length > 0) return false;
  if (!matchesVersion(mounted, node)) return false;
  return hasOriginalTimeAndMode(mounted, node);
}

/** Returns true if the node's mtime and mode equal those of the version's entry with the same name. */
export function hasOriginalTimeAndMode(
  { index, names, modified }: MountedVersion,
  node: TreeNode,
  { parent, name }: NodeLocation = node,
): boolean {
  const entry = parent === null ? 0 : names.find(parent.base, name);
  return node.modifiedNs === modified[entry] && node.mode === modeOfKind(kindOf(index, entry));
}

function adjustEntryCount({ mounted, lookupCounts }: NodeTable, ino: Ino, times: number): void {
  const entry = ino - mounted.firstIno;
  if (entry > 0 && entry < lookupCounts.length)
    lookupCounts[entry] = Math.max(0, (lookupCounts[entry] ?? 0) + times);
}
