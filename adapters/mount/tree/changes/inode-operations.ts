/** Implements the write operations on a single inode: write, truncate, set mode, set mtime and sync. */
import { BLOCKS_MAX } from "../../../../kernel/core/index/limits.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../../process/libc.ts";
import type { WriteOperations, Ino } from "../../file-system-interface.ts";
import { nowNs } from "../../timestamps.ts";
import { journalRecordOfFile, applyResize, applyWrite } from "./file-node-updates.ts";
import {
  type FileNode,
  type LocalData,
  type TreeNode,
  ensureNode,
  type NodeTable,
  resolveInode,
} from "../nodes.ts";
import { splitByLocality } from "../byte-ranges.ts";
import { isInTree, pathIn } from "./node-links.ts";
import type { ChangeStore } from "../journal/change-store.ts";

export type InodeOperations = Pick<WriteOperations, "write" | "resize" | "setMode" | "setModified" | "sync">;

export function createInodeOperations(nodes: NodeTable, store: ChangeStore): InodeOperations {
  const { data } = store;

  /**
   * Returns a node for modification. Throws ESTALE if a newer version has replaced it, since changes could not be
   * saved.
   */
  function writableNode(ino: Ino): TreeNode {
    const node = ensureNode(nodes, resolveInode(nodes, ino));
    if (node.isReplaced) throw new ErrnoError("ESTALE");
    return node;
  }

  function fileOf(ino: Ino): FileNode {
    const node = writableNode(ino);
    if (node.kind !== "file") throw new ErrnoError(node.kind === "directory" ? "EISDIR" : "EINVAL");
    return node;
  }

  /** Throws EFBIG if a file of this size would not fit in an index. */
  function checkSize(size: number): void {
    if (size > BLOCKS_MAX * nodes.mounted.index.blockBytes) throw new ErrnoError("EFBIG");
  }

  function ensureLocalData(file: FileNode): LocalData {
    if (file.local !== null) return file.local;
    const local: LocalData = { data: store.retryIfDiskFull(() => data.create()), pieces: [] };
    try {
      if (file.parent !== null)
        store.append(journalRecordOfFile(file, pathIn(file.parent, file.name), local));
    } catch (error) {
      data.drop(local.data, 0);
      throw error;
    }
    file.local = local;
    return local;
  }

  /** Returns the node's path, or null if it has been unlinked. */
  function pathOf(node: TreeNode): ByteString | null {
    if (!isInTree(nodes, node)) return null;
    return node.parent === null ? ("/" as ByteString) : pathIn(node.parent, node.name);
  }

  return {
    write(ino, offset, bytes) {
      const file = fileOf(ino);
      if (bytes.length === 0) return;
      checkSize(offset + bytes.length);
      const { data: dataFile, pieces } = ensureLocalData(file);
      const range = { from: offset, to: offset + bytes.length };
      const end = Math.max(pieces.at(-1)?.to ?? 0, file.base?.size ?? 0);
      if (offset > end) {
        // The write starts beyond all existing data. Mark the gap as locally written too, so that it is read from the
        // hole in the data file, as zeros.
        data.truncate(dataFile, end);
        range.from = end;
      }
      // First write the parts that need new disk space, then overwrite the parts that are already stored locally.
      // ENOSPC then leaves the existing data intact.
      const parts = splitByLocality(pieces, offset, range.to);
      for (const isLocal of [false, true])
        for (const { from, to } of parts.filter((part) => part.isLocal === isLocal))
          store.retryIfDiskFull(() => data.write(dataFile, from, bytes.subarray(from - offset, to - offset)));
      const at = nowNs();
      if (file.parent !== null) store.append({ kind: "write", data: dataFile, ...range, at });
      applyWrite(file, range.from, range.to, at);
      store.reclaimSpace(false);
    },
    resize(ino, size) {
      const file = fileOf(ino);
      if (size === file.size) return;
      checkSize(size);
      const { data: dataFile } = ensureLocalData(file);
      const at = nowNs();
      if (file.parent !== null) store.append({ kind: "resize", data: dataFile, size, at });
      const isShorter = size < file.size;
      applyResize(file, size, at);
      if (isShorter) data.truncate(dataFile, size);
      store.reclaimSpace(false);
    },
    setMode(ino, mode) {
      const node = writableNode(ino);
      if (node.kind === "link" || node.mode === mode) return;
      const path = pathOf(node);
      if (path !== null) store.append({ kind: "mode", path, mode, at: node.modifiedNs });
      node.mode = mode;
    },
    setModified(ino, modifiedNs) {
      const node = writableNode(ino);
      const path = pathOf(node);
      if (path !== null) store.append({ kind: "time", path, at: modifiedNs });
      node.modifiedNs = modifiedNs;
    },
    sync(ino) {
      const node = ino === null ? null : writableNode(ino);
      if (node === null) store.sync("all");
      else store.sync(node.kind === "file" && node.local !== null ? node.local.data : null);
    },
  };
}
