/**
 * Reference-counts the versions that are no longer mounted, and closes each one once Linux has forgotten all its files.
 */
import type { Version } from "../version.ts";
import type { Node, Nodes } from "./nodes.ts";

export type Versions = {
  /** Recounts the references after the tree has switched versions. */
  onVersionSwitch(): void;
  /** Drops the reference of an unlinked node that Linux has forgotten. */
  release(node: Node): void;
  close(): void;
};

export function createVersions(nodes: Nodes): Versions {
  /** The number of files that still refer to each old version. */
  let old = new Map<Version, number>();
  let current = nodes.mounted.version;

  return {
    onVersionSwitch() {
      const before = [...old.keys(), ...(current === null ? [] : [current])];
      current = nodes.mounted.version;
      old = new Map();
      for (const node of nodes.all.values()) {
        const version = versionOf(node);
        if (version !== null && version !== current) old.set(version, (old.get(version) ?? 0) + 1);
      }
      for (const version of before) if (version !== current && !old.has(version)) version.close();
    },
    release(node) {
      const version = versionOf(node);
      const files = version === null ? undefined : old.get(version);
      if (version === null || files === undefined) return;
      if (files > 1) old.set(version, files - 1);
      else {
        old.delete(version);
        version.close();
      }
    },
    close() {
      for (const version of old.keys()) version.close();
      old.clear();
      current?.close();
    },
  };
}

function versionOf(node: Node): Version | null {
  return node.kind === "file" ? (node.base?.mounted.version ?? null) : null;
}
