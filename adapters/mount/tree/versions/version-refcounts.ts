/**
 * Reference-counts the versions that are no longer mounted, and closes each one once Linux has forgotten all its files.
 */
import type { VersionReader } from "../../../client/blocks/version-reader.ts";
import type { TreeNode, NodeTable } from "../nodes.ts";

export type VersionRefcounts = {
  /** Recounts the references after the tree has switched versions. */
  onVersionSwitch(): void;
  /** Drops a node's reference to its version. Call this once the node is unlinked and Linux no longer references it. */
  release(node: TreeNode): void;
  close(): void;
};

export function createVersionRefcounts(nodes: NodeTable): VersionRefcounts {
  /** The number of files that still refer to each old version. */
  let refCounts = new Map<VersionReader, number>();
  let current = nodes.mounted.version;

  return {
    onVersionSwitch() {
      const before = [...refCounts.keys(), ...(current === null ? [] : [current])];
      current = nodes.mounted.version;
      refCounts = new Map();
      for (const node of nodes.all.values()) {
        const version = versionOf(node);
        if (version !== null && version !== current)
          refCounts.set(version, (refCounts.get(version) ?? 0) + 1);
      }
      for (const version of before) if (version !== current && !refCounts.has(version)) version.close();
    },
    release(node) {
      const version = versionOf(node);
      const files = version === null ? undefined : refCounts.get(version);
      if (version === null || files === undefined) return;
      if (files > 1) refCounts.set(version, files - 1);
      else {
        refCounts.delete(version);
        version.close();
      }
    },
    close() {
      for (const version of refCounts.keys()) version.close();
      refCounts.clear();
      current?.close();
    },
  };
}

function versionOf(node: TreeNode): VersionReader | null {
  return node.kind === "file" ? (node.base?.mounted.version ?? null) : null;
}
