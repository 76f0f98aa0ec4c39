/** Finds changed entries that other users cannot read locally, but could read on the servers after an upload. */
import type { ByteString } from "../../../kernel/text.ts";
import { isOfVersion } from "./knowledge.ts";
import { isClosed } from "./modes.ts";
import type { DirectoryNode, Node, Nodes, Place } from "./nodes.ts";
import { pathIn } from "./places.ts";

/**
 * Returns the paths of private entries with new content, sorted within each directory. Entries below a returned
 * directory are omitted.
 */
export function closedPaths(nodes: Nodes): readonly ByteString[] {
  const closed: ByteString[] = [];

  /** @param isHidden  true if other users cannot enter this directory */
  function look(directory: DirectoryNode, isHidden: boolean): void {
    for (const [name, node] of [...directory.overrides].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      if (node === null) continue;
      const isHere = isHidden || isClosed(node.kind, node.mode);
      if (isHere && hasNewContent(nodes, node, { parent: directory, name }))
        closed.push(pathIn(directory, name));
      else if (node.kind === "directory") look(node, isHere);
    }
  }

  look(nodes.root, isClosed("directory", nodes.root.mode));
  return closed;
}

/**
 * Returns false for an entry that was only renamed or had its mode changed, because its content is already public on
 * the servers.
 */
function hasNewContent({ mounted: shown }: Nodes, node: Node, place: Place): boolean {
  if (node.kind === "directory") return node.base < 0;
  return node.kind === "file" ? node.local !== null : !isOfVersion(shown, node, place);
}
