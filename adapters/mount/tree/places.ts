/** Links and unlinks nodes in the tree, and enforces the index's limits on path length and depth. */
import { DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX } from "../../../kernel/index/limits.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../disk/libc.ts";
import type { DirectoryNode, Node, Nodes, Place, Shown } from "./nodes.ts";

/** Links a node under a name, which must be unused. The node's other links are kept. */
export function attach(node: Node, { parent, name }: Place, at: bigint): void {
  parent.overrides.set(name, node);
  parent.modifiedNs = at;
  if (node.parent === null) [node.parent, node.name] = [parent, name];
  else node.otherLinks = [...node.otherLinks, { parent, name }];
}

/** Removes one link to a node. */
export function detach({ mounted: shown }: Nodes, node: Node, { parent, name }: Place, at: bigint): void {
  if (parent.base >= 0 && shown.names.find(parent.base, name) >= 0) parent.overrides.set(name, null);
  else parent.overrides.delete(name);
  parent.modifiedNs = at;
  if (node.parent === parent && node.name === name) {
    const [next, ...others] = node.otherLinks;
    node.parent = next?.parent ?? null;
    if (next !== undefined) [node.name, node.otherLinks] = [next.name, others];
  } else node.otherLinks = node.otherLinks.filter((other) => other.parent !== parent || other.name !== name);
}

export function isInTree(nodes: Nodes, node: Node): boolean {
  return node.parent !== null || node === nodes.root;
}

/** Returns the full path of a name in a directory. */
export function pathIn(directory: DirectoryNode, name: ByteString): ByteString {
  let path = `/${name}`;
  for (let at = directory; at.parent !== null; at = at.parent) path = `/${at.name}${path}`;
  return path as ByteString;
}

export function isInside(directory: DirectoryNode, other: Node): boolean {
  for (let at: DirectoryNode | null = directory; at !== null; at = at.parent) if (at === other) return true;
  return false;
}

/** The longest path length in bytes, and the greatest directory depth, within a subtree. */
type Reach = { readonly bytes: number; readonly depth: number };
const NO_REACH: Reach = { bytes: 0, depth: 0 };

/** Throws ENAMETOOLONG if linking a node here would exceed the index's limits on name length, path length or depth. */
export function checkPlace(
  nodes: Nodes,
  directory: DirectoryNode,
  name: ByteString,
  node: Node | null,
): void {
  if (name.length > NAME_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
  const path = pathIn(directory, name);
  if (node?.kind !== "directory") {
    if (path.length > PATH_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
    return;
  }
  const depth = path.split("/").length - 1;
  const before = node.parent === null ? NO_REACH : placeOf(node.parent, node.name);
  // Moving a directory to a path that is no longer and no deeper cannot exceed a limit.
  const isNearer = path.length <= before.bytes && depth <= before.depth;
  const below = isNearer ? NO_REACH : reachOf(nodes.mounted, node);
  if (path.length + below.bytes > PATH_BYTES_MAX || depth + below.depth > DEPTH_MAX)
    throw new ErrnoError("ENAMETOOLONG");
}

function placeOf(directory: DirectoryNode, name: ByteString): Reach {
  const path = pathIn(directory, name);
  return { bytes: path.length, depth: path.split("/").length - 1 };
}

/** Measures a subtree. Removed entries of the version are still counted, because checking each one would be slow. */
function reachOf(shown: Shown, { base, overrides: own }: DirectoryNode): Reach {
  let { bytes, depth } = base < 0 ? NO_REACH : reachOfVersion(shown, base);
  for (const [name, node] of own) {
    const isDirectory = node?.kind === "directory";
    const below = isDirectory ? reachOf(shown, node) : NO_REACH;
    bytes = Math.max(bytes, 1 + name.length + below.bytes);
    depth = Math.max(depth, (isDirectory ? 1 : 0) + below.depth);
  }
  return { bytes, depth };
}

function reachOfVersion({ index, names }: Shown, directory: number): Reach {
  const { directoryStarts, directories, nameStarts } = index;
  const lengthOf = (own: number): number => (directoryStarts[own + 1] ?? 0) - (directoryStarts[own] ?? 0);
  const above = lengthOf(directory);
  let [bytes, depth] = [0, 0];
  for (let own = directory; own < names.endOf(directory); own++) {
    const { from, to } = names.leavesOf(own);
    let longest = 0;
    for (let leaf = from; leaf < to; leaf++)
      longest = Math.max(longest, 1 + (nameStarts[leaf + 1] ?? 0) - (nameStarts[leaf] ?? 0));
    bytes = Math.max(bytes, lengthOf(own) - above + longest);
    let levels = 0;
    for (let at = (directoryStarts[own] ?? 0) + above; at < (directoryStarts[own + 1] ?? 0); at++)
      if (directories[at] === SLASH) levels += 1;
    depth = Math.max(depth, levels);
  }
  return { bytes, depth };
}
const SLASH = 0x2f;
