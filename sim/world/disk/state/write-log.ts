/**
 * Tracks the changes to a simulated disk that are not yet durable.
 *
 * Directory operations share one log for the whole disk, and each file has its own log of writes. A sync makes only the
 * relevant part of a log durable.
 */
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import {
  NO_WRITEBACK_ERRORS,
  withErrorReported,
  type WritebackErrors,
  withWritebackError,
} from "./writeback-errors.ts";
import type { DirectoryOperation } from "../crash/power-loss.ts";
import {
  applyDirectoryEdit,
  bumpDirectoryVersions,
  type DirectoryNode,
  directoriesInEdit,
  type DirectoryEdit,
  type FileNode,
  type LinkNode,
  contentAfterChanges,
  type Inode,
} from "./inodes.ts";
import { EMPTY_FILE_BYTES } from "./file-bytes.ts";

export type DiskLog = {
  readonly operations: () => readonly DirectoryOperation[];
  readonly newFile: (device: number) => FileNode;
  readonly newLink: (device: number, target: ByteString) => LinkNode;
  readonly newDirectory: (device: number, parent: DirectoryNode | null) => DirectoryNode;
  readonly touch: (node: Inode, data: boolean) => void;
  /** Returns the logical time of the last change to the disk. */
  readonly now: () => number;
  readonly applyEdits: (edits: readonly DirectoryEdit[]) => void;
  readonly syncNames: (dir: DirectoryNode) => void;
  readonly syncAllNames: (device: number) => void;
  /** Fails the write-back of a file's unsynced data. Readers still see the data, but it never reaches the disk. */
  readonly loseWrites: (node: Inode) => void;
  readonly errorsOf: (device: number) => WritebackErrors;
  /** Records that a descriptor has reported the latest write-back error of a file system. */
  readonly markErrorReported: (device: number) => void;
  /**
   * Discards the log after the disk's contents were replaced. `highest` and `latest` are the largest inode number and
   * timestamp in use.
   */
  readonly clear: (highest: number, latest?: number) => void;
};

export function createDiskLog(): DiskLog {
  let operations: DirectoryOperation[] = [];
  /** For each directory, the logged operations that modify or move it. This avoids scanning the whole log. */
  let operationsByDirectory = new WeakMap<Inode, DirectoryOperation[]>();
  let operationCount = 0;
  const errors = new Map<number, WritebackErrors>();
  let lastInodeId = 0;
  let ticks = 0;

  // Build each kind of inode as one object literal, because objects that are assembled from parts are slower to access.
  function newFile(device: number): FileNode {
    ticks += 1;
    return {
      kind: "file",
      id: ++lastInodeId,
      device,
      mode: 0o644,
      modified: ticks,
      changed: ticks,
      bytes: EMPTY_FILE_BYTES,
      durable: EMPTY_FILE_BYTES,
      durableMode: 0o644,
      log: [],
      links: 0,
      errors: NO_WRITEBACK_ERRORS,
    };
  }
  function newLink(device: number, target: ByteString): LinkNode {
    ticks += 1;
    return {
      kind: "link",
      id: ++lastInodeId,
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
      id: ++lastInodeId,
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
  function touch(node: Inode, data: boolean): void {
    ticks += 1;
    node.changed = ticks;
    if (data) node.modified = ticks;
  }

  /** Applies the edits to the visible directories, and logs them as one atomic operation. */
  function applyEdits(edits: readonly DirectoryEdit[]): void {
    for (const { from } of edits) if (from !== null) detach(from);
    for (const { dir, name, to } of edits) {
      if (to === null) dir.entries.delete(name);
      else dir.entries.set(name, to);
      if (to !== null) attach(to, dir);
      touch(dir, true);
      bumpDirectoryVersions(dir);
    }
    const operation = { number: ++operationCount, edits, synced: false };
    operations.push(operation);
    indexOperation(operation);
  }
  function detach(node: Inode): void {
    if (node.kind === "directory") node.removed = true;
    else node.links -= 1;
  }
  function attach(node: Inode, dir: DirectoryNode): void {
    if (node.kind === "directory") Object.assign(node, { removed: false, parent: dir });
    else node.links += 1;
  }

  function indexOperation(operation: DirectoryOperation): void {
    for (const edit of operation.edits) {
      for (const node of [edit.dir, ...directoriesInEdit(edit)]) {
        const indexed = operationsByDirectory.get(node);
        if (indexed === undefined) operationsByDirectory.set(node, [operation]);
        else if (indexed.at(-1) !== operation) indexed.push(operation);
      }
    }
  }
  /** Returns the unsynced operations that modify or move a directory. */
  function pendingAt(node: Inode): readonly DirectoryOperation[] {
    const pending = (operationsByDirectory.get(node) ?? []).filter(({ synced }) => !synced);
    operationsByDirectory.set(node, pending);
    return pending;
  }

  /**
   * Syncs a directory's operations, and the earlier operations that they depend on, such as the creation of a
   * subdirectory that was moved in.
   */
  function syncNames(dir: DirectoryNode): void {
    const needed: DirectoryOperation[] = [];
    /**
     * Marks the matching operations as synced. Operations that were synced earlier are skipped, because their
     * dependencies were synced with them.
     */
    const sync = (node: Inode, before: number, isNeeded: (edit: DirectoryEdit) => boolean): void => {
      for (const each of pendingAt(node)) {
        if (each.number >= before || !each.edits.some(isNeeded)) continue;
        each.synced = true;
        needed.push(each);
      }
    };
    sync(dir, Infinity, (edit) => edit.dir === dir);
    for (let later = needed.pop(); later !== undefined; later = needed.pop()) {
      for (const { dir: parent, name, from, to } of later.edits) {
        sync(parent, later.number, (edit) => edit.dir === parent && edit.name === name);
        for (const node of [from, to])
          if (node?.kind === "directory")
            sync(node, later.number, (edit) => edit.from === node || edit.to === node);
      }
    }
    compactLog();
  }
  /**
   * Removes the leading synced operations from the log, and applies them to the directories' durable entries (`base`).
   */
  function compactLog(): void {
    const unsynced = operations.findIndex((each) => !each.synced);
    const prefix = operations.splice(0, unsynced === -1 ? operations.length : unsynced);
    for (const each of prefix) for (const edit of each.edits) applyDirectoryEdit(edit.dir.base, edit);
  }

  const errorsOf = (device: number): WritebackErrors => errors.get(device) ?? NO_WRITEBACK_ERRORS;

  return {
    operations: () => operations,
    newFile,
    newLink,
    newDirectory,
    touch,
    now: () => ticks,
    applyEdits,
    syncNames,
    syncAllNames(device) {
      for (const each of operations) if (each.edits[0]?.dir.device === device) each.synced = true;
      compactLog();
    },
    loseWrites(node) {
      if (node.kind !== "file" || node.log.length === 0) return;
      node.log = [];
      node.errors = withWritebackError(node.errors);
      errors.set(node.device, withWritebackError(errorsOf(node.device)));
    },
    errorsOf,
    markErrorReported(device) {
      errors.set(device, withErrorReported(errorsOf(device)));
    },
    clear(highest, latest = 0) {
      ticks = Math.max(ticks, latest);
      operations = [];
      operationsByDirectory = new WeakMap();
      errors.clear();
      lastInodeId = Math.max(lastInodeId, highest);
    },
  };
}

export function syncFile(node: FileNode): void {
  node.durable = contentAfterChanges(node, node.log.length);
  node.durableMode = node.mode;
  node.log = [];
}
