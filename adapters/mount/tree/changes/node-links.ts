/** Links and unlinks nodes in the tree, and enforces the index's limits on path length and depth. */
import { DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX } from "../../../../kernel/core/index/limits.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../../process/libc.ts";
import type { DirectoryNode, TreeNode, NodeTable, NodeLink, MountedVersion } from "../nodes.ts";

/** Links a node under a name, which must be unused. The node's other links are kept. */
export function linkNode(node: TreeNode, { parent, name }: NodeLink, at: bigint): void {
  parent.overrides.set(name, node);
  parent.modifiedNs = at;
  if (node.parent === null) [node.parent, node.name] = [parent, name];
  else node.otherLinks = [...node.otherLinks, { parent, name }];
}

/** Removes one link to a node. */
export function unlinkNode(
  { mounted }: NodeTable,
  node: TreeNode,
  { parent, name }: NodeLink,
  at: bigint,
): void {
  if (parent.base >= 0 && mounted.names.find(parent.base, name) >= 0) parent.overrides.set(name, null);
  else parent.overrides.delete(name);
  parent.modifiedNs = at;
  if (node.parent === parent && node.name === name) {
    const [next, ...others] = node.otherLinks;
    node.parent = next?.parent ?? null;
    if (next !== undefined) [node.name, node.otherLinks] = [next.name, others];
  } else node.otherLinks = node.otherLinks.filter((other) => other.parent !== parent || other.name !== name);
}

export function isInTree(nodes: NodeTable, node: TreeNode): boolean {
  return node.parent !== null || node === nodes.root;
}

/** Returns the full path of a name in a directory. */
export function pathIn(directory: DirectoryNode, name: ByteString): ByteString {
  let path = `/${name}`;
  for (let at = directory; at.parent !== null; at = at.parent) path = `/${at.name}${path}`;
  return path as ByteString;
}

export function isInside(directory: DirectoryNode, other: TreeNode): boolean {
  for (let at: DirectoryNode | null = directory; at !== null; at = at.parent) if (at === other) return true;
  return false;
}

/** The longest path length in bytes, and the greatest directory depth, within a subtree. */
type PathExtent = { readonly bytes: number; readonly depth: number };
const NO_EXTENT: PathExtent = { bytes: 0, depth: 0 };

/** Throws ENAMETOOLONG if linking a node here would exceed the index's limits on name length, path length or depth. */
export function checkPathLimits(
  nodes: NodeTable,
  directory: DirectoryNode,
  name: ByteString,
  node: TreeNode | null,
): void {
  if (name.length > NAME_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
  const path = pathIn(directory, name);
  if (node?.kind !== "directory") {
    if (path.length > PATH_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
    return;
  }
  const depth = path.split("/").length - 1;
  const before = node.parent === null ? NO_EXTENT : extentOfPath(node.parent, node.name);
  // If the directory's new path is neither longer nor deeper than its old one, nothing inside it can exceed the path
  // limits.
  const isNoLonger = path.length <= before.bytes && depth <= before.depth;
  const below = isNoLonger ? NO_EXTENT : subtreeExtent(nodes.mounted, node);
  if (path.length + below.bytes > PATH_BYTES_MAX || depth + below.depth > DEPTH_MAX)
    throw new ErrnoError("ENAMETOOLONG");
}

function extentOfPath(directory: DirectoryNode, name: ByteString): PathExtent {
  const path = pathIn(directory, name);
  return { bytes: path.length, depth: path.split("/").length - 1 };
}

/**
 * Returns the longest path and greatest depth below a directory. Locally removed entries still count, because excluding
 * them would be slow.
 */
function subtreeExtent(mounted: MountedVersion, { base, overrides }: DirectoryNode): PathExtent {
  let { bytes, depth } = base < 0 ? NO_EXTENT : versionSubtreeExtent(mounted, base);
  for (const [name, node] of overrides) {
    const isDirectory = node?.kind === "directory";
    const below = isDirectory ? subtreeExtent(mounted, node) : NO_EXTENT;
    bytes = Math.max(bytes, 1 + name.length + below.bytes);
    depth = Math.max(depth, (isDirectory ? 1 : 0) + below.depth);
  }
  return { bytes, depth };
}

function versionSubtreeExtent({ index, names }: MountedVersion, directory: number): PathExtent {
  const { directoryStarts, directories, nameStarts } = index;
  const lengthOf = (current: number): number =>
    (directoryStarts[current + 1] ?? 0) - (directoryStarts[current] ?? 0);
  const prefixBytes = lengthOf(directory);
  let [bytes, depth] = [0, 0];
  for (let current = directory; current < names.endOf(directory); current++) {
    const { from, to } = names.leavesOf(current);
    let longest = 0;
    for (let leaf = from; leaf < to; leaf++)
      longest = Math.max(longest, 1 + (nameStarts[leaf + 1] ?? 0) - (nameStarts[leaf] ?? 0));
    bytes = Math.max(bytes, lengthOf(current) - prefixBytes + longest);
    let levels = 0;
    for (
      let at = (directoryStarts[current] ?? 0) + prefixBytes;
      at < (directoryStarts[current + 1] ?? 0);
      at++
    )
      if (directories[at] === SLASH) levels += 1;
    depth = Math.max(depth, levels);
  }
  return { bytes, depth };
}
const SLASH = 0x2f;
