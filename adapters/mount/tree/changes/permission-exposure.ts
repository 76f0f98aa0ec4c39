/** Finds changed entries that other users cannot read locally, but could read on the servers after an upload. */
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { matchesVersion } from "../lookup-counts.ts";
import { isPrivateMode } from "../../../client/local/permission-exposure.ts";
import type { DirectoryNode, TreeNode, NodeTable, NodeLink } from "../nodes.ts";
import { pathIn } from "./node-links.ts";

/**
 * Returns the modes of private entries with new content, sorted within each directory. Entries below a returned
 * directory are omitted.
 */
export function findPrivateModes(nodes: NodeTable): ReadonlyMap<ByteString, number> {
  const modes = new Map<ByteString, number>();

  /** @param isHidden  true if other users cannot enter this directory */
  function visit(directory: DirectoryNode, isHidden: boolean): void {
    for (const [name, node] of [...directory.overrides].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      if (node === null) continue;
      const isInaccessible = isHidden || isPrivateMode(node.kind, node.mode);
      if (isInaccessible && hasNewContent(nodes, node, { parent: directory, name }))
        modes.set(pathIn(directory, name), node.mode);
      else if (node.kind === "directory") visit(node, isInaccessible);
    }
  }

  visit(nodes.root, isPrivateMode("directory", nodes.root.mode));
  return modes;
}

/**
 * Returns false for an entry that was only renamed or had its mode changed, because its content is already public on
 * the servers.
 */
function hasNewContent({ mounted }: NodeTable, node: TreeNode, link: NodeLink): boolean {
  if (node.kind === "directory") return node.base < 0;
  return node.kind === "file" ? node.local !== null : !matchesVersion(mounted, node, link);
}
