/** The tree that a mount serves: a read-only version, overlaid with the local changes. */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { ErrnoError } from "../../process/libc.ts";
import type { MountFileSystem, Ino } from "../file-system-interface.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { createWriteOperations } from "./changes/namespace-operations.ts";
import { readVersionFile, readFileNode } from "./read-file.ts";
import { decrementLookupCount, incrementLookupCount } from "./lookup-counts.ts";
import { listChildren } from "./list-directory.ts";
import { switchVersion, type StaleEntries } from "./versions/switch-version.ts";
import {
  attributesOf,
  childOf,
  createNodeTable,
  type TreeNode,
  type MountedVersion,
  createMountedVersion,
  targetOfEntry,
  resolveInode,
} from "./nodes.ts";
import { hasLocalChanges } from "./journal/replay.ts";
import { openChangeStore } from "./journal/change-store.ts";
import { inheritMtimes } from "./versions/mtimes.ts";
import { createVersionRefcounts } from "./versions/version-refcounts.ts";

/** A version with its mtimes. The tree closes the version when it no longer needs it, and never modifies `times`. */
export type DatedVersion = {
  readonly version: VersionReader;
  /** The mtime of each index entry, in nanoseconds since the Unix epoch. */
  readonly times: BigInt64Array;
};

export type OverlayTreeOptions = DatedVersion & {
  /**
   * The local changes directory, or null for a read-only mount. Changes left there by an earlier process are restored,
   * and require the same version. After `settle` or `discard`, any version can be used.
   */
  readonly changes: string | null;
};

export type OverlayTree = MountFileSystem & {
  /** Switches to another version. Inodes of the old version stay readable until Linux forgets them. */
  switchTo(next: DatedVersion): StaleEntries; // Requires that there are no local changes.
  /**
   * Switches to the version that contains our uploaded changes, possibly merged with others, and deletes the local
   * changes.
   * @param uploaded  the tree as we uploaded it, before any merge
   */
  settle(next: DatedVersion, uploaded: IndexBody): StaleEntries;
  /** Discards the local changes. If `next` is given, also switches to that version. */
  discard(next?: DatedVersion): StaleEntries;
  /**
   * The mtimes of the mounted version, excluding local changes. Files that are unchanged from an earlier version keep
   * their mtime.
   */
  readonly times: BigInt64Array;
  /** True if there are local changes to upload. Timestamps do not count, because images do not store them. */
  readonly isChanged: boolean;
  close(): void;
};

function toMountedVersion({ version, times }: DatedVersion, first: Ino): MountedVersion {
  return createMountedVersion(version.index, version, first, times.slice());
}

export function createOverlayTree(options: OverlayTreeOptions): OverlayTree {
  const nodes = createNodeTable(toMountedVersion(options, 2));
  const versions = createVersionRefcounts(nodes);
  const store = options.changes === null ? null : openChangeStore(options.changes, nodes);

  function readLocal(data: number, from: number, to: number): Uint8Array {
    assert(store !== null, "only a writable mount has local data");
    return store.data.read(data, from, to);
  }

  function releaseNode(node: TreeNode): void {
    versions.release(node);
    store?.release(node);
  }

  function switchTo(mounted: MountedVersion, uploaded: IndexBody | null): StaleEntries {
    store?.reset(mounted.index.image);
    const stale = switchVersion(nodes, mounted, uploaded);
    versions.onVersionSwitch();
    store?.deleteOrphans();
    return stale;
  }

  function prepareNext(next: DatedVersion): MountedVersion {
    const mounted = toMountedVersion(next, nodes.nextIno);
    inheritMtimes(nodes.mounted, mounted);
    return mounted;
  }

  return {
    find(directory, name) {
      const found = childOf(nodes, resolveInode(nodes, directory), name);
      if (found === null) throw new ErrnoError("ENOENT");
      return attributesOf(nodes.mounted, found);
    },
    attributesOf: (ino) => attributesOf(nodes.mounted, resolveInode(nodes, ino)),
    list: (directory) =>
      listChildren(nodes, resolveInode(nodes, directory)).map(({ name, found }) => ({
        name,
        attributes: attributesOf(nodes.mounted, found),
      })),
    targetOf(ino) {
      const link = resolveInode(nodes, ino);
      if (typeof link !== "number" && link.kind === "link") return link.target;
      if (typeof link !== "number" || attributesOf(nodes.mounted, link).kind !== "link")
        throw new ErrnoError("EINVAL");
      return targetOfEntry(nodes.mounted, link);
    },
    read(ino, offset, length) {
      const file = resolveInode(nodes, ino);
      const { kind, size } = attributesOf(nodes.mounted, file);
      if (kind !== "file") throw new ErrnoError(kind === "directory" ? "EISDIR" : "EINVAL");
      if (typeof file === "number")
        return readVersionFile(nodes.mounted, file, offset, Math.min(offset + length, size));
      return file.kind === "file" ? readFileNode(file, offset, length, readLocal) : [];
    },
    recordLookup: (ino) => incrementLookupCount(nodes, ino),
    forget(ino, times) {
      const released = decrementLookupCount(nodes, ino, times);
      if (released !== null) releaseNode(released);
    },
    changes: store === null ? null : createWriteOperations(nodes, store, releaseNode),
    switchTo(next) {
      assert(!hasLocalChanges(nodes), "a tree with local changes does not switch versions");
      return switchTo(prepareNext(next), null);
    },
    settle: (next, uploaded) => switchTo(prepareNext(next), uploaded),
    discard: (next) =>
      switchTo(next === undefined ? { ...nodes.mounted, firstIno: nodes.nextIno } : prepareNext(next), null),
    get times() {
      return nodes.mounted.modified;
    },
    get isChanged() {
      return hasLocalChanges(nodes);
    },
    close() {
      store?.close();
      versions.close();
    },
  };
}
