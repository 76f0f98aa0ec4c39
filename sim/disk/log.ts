/**
 * Tracks the changes to a simulated disk that are not yet durable.
 *
 * Directory operations share one log for the whole disk, and each file has its own log of writes. A sync makes only the
 * relevant part of a log durable.
 */
import type { ByteString } from "../../kernel/text.ts";
import { NO_ERRORS, told, type WriteErrors, withError } from "./errors.ts";
import type { Operation } from "./cut.ts";
import {
  apply,
  changeNames,
  type DirectoryNode,
  directoriesOf,
  type Edit,
  type FileNode,
  type LinkNode,
  momentOf,
  type Node,
} from "./node.ts";
import { NO_BYTES } from "./file-bytes.ts";

export type DiskLog = {
  readonly operations: () => readonly Operation[];
  readonly newFile: (device: number) => FileNode;
  readonly newLink: (device: number, target: ByteString) => LinkNode;
  readonly newDirectory: (device: number, parent: DirectoryNode | null) => DirectoryNode;
  readonly touch: (node: Node, data: boolean) => void;
  /** Returns the logical time of the last change to the disk. */
  readonly now: () => number;
  readonly applyEdits: (edits: readonly Edit[]) => void;
  readonly syncNames: (dir: DirectoryNode) => void;
  readonly syncAllNames: (device: number) => void;
  /** Fails the write-back of a file's unsynced data. Readers still see the data, but it never reaches the disk. */
  readonly loseWrites: (node: Node) => void;
  readonly errorsOf: (device: number) => WriteErrors;
  /** Records that a descriptor has reported the latest write-back error of a file system. */
  readonly markErrorReported: (device: number) => void;
  /**
   * Discards the log after the disk's contents were replaced. `highest` and `latest` are the largest inode number and
   * timestamp in use.
   */
  readonly clear: (highest: number, latest?: number) => void;
};

export function createDiskLog(): DiskLog {
  let operations: Operation[] = [];
  /** Index of the operations by each directory that they modify or move. It avoids scanning a long log. */
  let touching = new WeakMap<Node, Operation[]>();
  let numbered = 0;
  const errors = new Map<number, WriteErrors>();
  let nodes = 0;
  let ticks = 0;

  // Build each kind of inode as one object literal, because objects that are assembled from parts are slower to access.
  function newFile(device: number): FileNode {
    ticks += 1;
    return {
      kind: "file",
      id: ++nodes,
      device,
      mode: 0o644,
      modified: ticks,
      changed: ticks,
      bytes: NO_BYTES,
      durable: NO_BYTES,
      durableMode: 0o644,
      log: [],
      links: 0,
      errors: NO_ERRORS,
    };
  }
  function newLink(device: number, target: ByteString): LinkNode {
    ticks += 1;
    return {
      kind: "link",
      id: ++nodes,
      device,
      mode: 0o777,
      modified: ticks,
      changed: ticks,
      target,
      links: 0,
    };
  }
  function newDirectory(device: number, parent: DirectoryNode | null): DirectoryNode {
    ticks += 1;
    return {
      kind: "directory",
      id: ++nodes,
      device,
      mode: 0o755,
      modified: ticks,
      changed: ticks,
      entries: new Map(),
      base: new Map(),
      parent,
      removed: false,
      version: 0,
    };
  }
  function touch(node: Node, data: boolean): void {
    ticks += 1;
    node.changed = ticks;
    if (data) node.modified = ticks;
  }

  /** Applies the edits to the visible directories, and logs them as one atomic operation. */
  function operate(edits: readonly Edit[]): void {
    for (const { from } of edits) if (from !== null) leave(from);
    for (const { dir, name, to } of edits) {
      if (to === null) dir.entries.delete(name);
      else dir.entries.set(name, to);
      if (to !== null) arrive(to, dir);
      touch(dir, true);
      changeNames(dir);
    }
    const operation = { number: ++numbered, edits, synced: false };
    operations.push(operation);
    findable(operation);
  }
  function leave(node: Node): void {
    if (node.kind === "directory") node.removed = true;
    else node.links -= 1;
  }
  function arrive(node: Node, dir: DirectoryNode): void {
    if (node.kind !== "directory") {
      node.links += 1;
      return;
    }
    node.removed = false;
    node.parent = dir;
  }

  function findable(operation: Operation): void {
    for (const edit of operation.edits) {
      for (const node of [edit.dir, ...directoriesOf(edit)]) {
        const known = touching.get(node);
        if (known === undefined) touching.set(node, [operation]);
        else if (known.at(-1) !== operation) known.push(operation);
      }
    }
  }
  /** Returns the unsynced operations that modify or move a directory. */
  function pendingAt(node: Node): readonly Operation[] {
    const pending = (touching.get(node) ?? []).filter(({ synced }) => !synced);
    touching.set(node, pending);
    return pending;
  }

  /**
   * Syncs a directory's operations, and the earlier operations that they depend on, such as the creation of a
   * subdirectory that was moved in.
   */
  function syncNames(dir: DirectoryNode): void {
    const needed: Operation[] = [];
    /**
     * Marks the matching operations as synced. Operations that were synced earlier are skipped, because their
     * dependencies were synced with them.
     */
    const sync = (node: Node, isNeeded: (edit: Edit, of: Operation) => boolean): void => {
      for (const each of pendingAt(node)) {
        if (!each.edits.some((edit) => isNeeded(edit, each))) continue;
        each.synced = true;
        needed.push(each);
      }
    };
    sync(dir, (edit) => edit.dir === dir);
    for (let later = needed.pop(); later !== undefined; later = needed.pop()) {
      const { number } = later;
      for (const { dir: place, name, from, to } of later.edits) {
        sync(place, (edit, of) => of.number < number && edit.dir === place && edit.name === name);
        for (const node of [from, to]) {
          if (node?.kind !== "directory") continue;
          sync(node, (edit, of) => of.number < number && (edit.from === node || edit.to === node));
        }
      }
    }
    settle();
  }
  /** Applies the fully synced prefix of the log to the `base` entries, and removes it from the log. */
  function settle(): void {
    const unsynced = operations.findIndex((each) => !each.synced);
    const settled = operations.splice(0, unsynced === -1 ? operations.length : unsynced);
    for (const each of settled) for (const edit of each.edits) apply(edit.dir.base, edit);
  }

  const errorsOf = (device: number): WriteErrors => errors.get(device) ?? NO_ERRORS;

  return {
    operations: () => operations,
    newFile,
    newLink,
    newDirectory,
    touch,
    now: () => ticks,
    applyEdits: operate,
    syncNames,
    syncAllNames(device) {
      for (const each of operations) if (each.edits[0]?.dir.device === device) each.synced = true;
      settle();
    },
    loseWrites(node) {
      if (node.kind !== "file" || node.log.length === 0) return;
      node.log = [];
      node.errors = withError(node.errors);
      errors.set(node.device, withError(errorsOf(node.device)));
    },
    errorsOf,
    markErrorReported(device) {
      errors.set(device, told(errorsOf(device)));
    },
    clear(highest, latest = 0) {
      ticks = Math.max(ticks, latest);
      operations = [];
      touching = new WeakMap();
      errors.clear();
      nodes = Math.max(nodes, highest);
    },
  };
}

export function syncFile(node: FileNode): void {
  node.durable = momentOf(node, node.log.length);
  node.durableMode = node.mode;
  node.log = [];
}
