/** The tree that a mount serves: a read-only version, overlaid with the local changes. */
import { assert } from "../../../kernel/assert.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { ErrnoError } from "../../disk/libc.ts";
import type { FileSystem, Ino } from "../file-system.ts";
import type { Version } from "../version.ts";
import { createChanges } from "./changes.ts";
import { readEntry, readFile } from "./content.ts";
import { forget, learn } from "./knowledge.ts";
import { list } from "./list.ts";
import { moveOn, type Outdated } from "./move-on.ts";
import {
  attributesOf,
  childOf,
  createNodes,
  type Node,
  type Shown,
  showing,
  targetOfEntry,
  withNumber,
} from "./nodes.ts";
import { isChanged } from "./replay.ts";
import { openStore } from "./store.ts";
import { carryTimes } from "./times.ts";
import { createVersions } from "./versions.ts";

/** A version with its mtimes. The tree closes the version when it no longer needs it, and never modifies `times`. */
export type DatedVersion = {
  readonly version: Version;
  /** The mtime of each index entry, in nanoseconds since the Unix epoch. */
  readonly times: BigInt64Array;
};

export type TreeOptions = DatedVersion & {
  /**
   * The local changes directory, or null for a read-only mount. Changes left there by an earlier process are restored,
   * and require the same version. After `settle` or `discard`, any version can be used.
   */
  readonly changes: string | null;
};

export type Tree = FileSystem & {
  /** Switches to another version. Inodes of the old version stay readable until Linux forgets them. */
  switchTo(next: DatedVersion): Outdated; // Requires that there are no local changes.
  /**
   * Switches to the version that contains our uploaded changes, possibly merged with others, and deletes the local
   * changes.
   * @param own  the tree as we uploaded it, before any merge
   */
  settle(next: DatedVersion, own: IndexBody): Outdated;
  /** Discards the local changes, and serves either their base version or `nextIno`. */
  discard(next?: DatedVersion): Outdated;
  /**
   * The mtimes of the mounted version, excluding local changes. Files that are unchanged from an earlier version keep
   * their mtime.
   */
  readonly times: BigInt64Array;
  /** True if there are local changes to upload. Timestamps do not count, because images do not store them. */
  readonly isChanged: boolean;
  close(): void;
};

function shownWith({ version, times }: DatedVersion, first: Ino): Shown {
  return showing(version.index, version, first, times.slice());
}

export function createTree(options: TreeOptions): Tree {
  const nodes = createNodes(shownWith(options, 2));
  const versions = createVersions(nodes);
  const store = options.changes === null ? null : openStore(options.changes, nodes);

  function readLocal(data: number, from: number, to: number): Uint8Array {
    assert(store !== null, "only a writable mount has local data");
    return store.data.read(data, from, to);
  }

  function forgot(node: Node): void {
    versions.release(node);
    store?.release(node);
  }

  function goOn(shown: Shown, uploaded: IndexBody | null): Outdated {
    store?.reset(shown.index.image);
    const outdated = moveOn(nodes, shown, uploaded);
    versions.onVersionSwitch();
    store?.deleteOrphans();
    return outdated;
  }

  function after(next: DatedVersion): Shown {
    const shown = shownWith(next, nodes.nextIno);
    carryTimes(nodes.mounted, shown);
    return shown;
  }

  return {
    find(directory, name) {
      const found = childOf(nodes, withNumber(nodes, directory), name);
      if (found === null) throw new ErrnoError("ENOENT");
      return attributesOf(nodes.mounted, found);
    },
    attributesOf: (ino) => attributesOf(nodes.mounted, withNumber(nodes, ino)),
    list: (directory) =>
      list(nodes, withNumber(nodes, directory)).map(({ name, found }) => ({
        name,
        attributes: attributesOf(nodes.mounted, found),
      })),
    targetOf(ino) {
      const link = withNumber(nodes, ino);
      if (typeof link !== "number" && link.kind === "link") return link.target;
      if (typeof link !== "number" || attributesOf(nodes.mounted, link).kind !== "link")
        throw new ErrnoError("EINVAL");
      return targetOfEntry(nodes.mounted, link);
    },
    read(ino, offset, length) {
      const file = withNumber(nodes, ino);
      const { kind, size } = attributesOf(nodes.mounted, file);
      if (kind !== "file") throw new ErrnoError(kind === "directory" ? "EISDIR" : "EINVAL");
      if (typeof file === "number")
        return readEntry(nodes.mounted, file, offset, Math.min(offset + length, size));
      return file.kind === "file" ? readFile(file, offset, length, readLocal) : [];
    },
    recordLookup: (ino) => learn(nodes, ino),
    forget(ino, times) {
      const gone = forget(nodes, ino, times);
      if (gone !== null) forgot(gone);
    },
    changes: store === null ? null : createChanges(nodes, store, forgot),
    switchTo(next) {
      assert(!isChanged(nodes), "a tree with local changes does not switch versions");
      return goOn(after(next), null);
    },
    settle: (next, own) => goOn(after(next), own),
    discard: (next) => goOn(next === undefined ? { ...nodes.mounted, firstIno: nodes.nextIno } : after(next), null),
    get times() {
      return nodes.mounted.modified;
    },
    get isChanged() {
      return isChanged(nodes);
    },
    close() {
      store?.close();
      versions.close();
    },
  };
}
