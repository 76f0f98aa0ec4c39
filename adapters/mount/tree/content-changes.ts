/** Implements the write operations on a single inode: write, truncate, set mode, set mtime and sync. */
import { BLOCKS_MAX } from "../../../kernel/index/limits.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../disk/libc.ts";
import type { Changes, Ino } from "../file-system.ts";
import { now } from "../nanoseconds.ts";
import { lineOfFile, putSize, putWritten } from "./file-changes.ts";
import { type FileNode, type Local, type Node, nodeOf, type Nodes, withNumber } from "./nodes.ts";
import { partsOf } from "./pieces.ts";
import { isInTree, pathIn } from "./places.ts";
import type { Store } from "./store.ts";

export type ContentChanges = Pick<Changes, "write" | "resize" | "setMode" | "setModified" | "sync">;

export function createContentChanges(nodes: Nodes, store: Store): ContentChanges {
  const { data } = store;

  /**
   * Returns a node for modification. Throws ESTALE if a newer version has replaced it, since changes could not be
   * saved.
   */
  function changeable(ino: Ino): Node {
    const node = nodeOf(nodes, withNumber(nodes, ino));
    if (node.isReplaced) throw new ErrnoError("ESTALE");
    return node;
  }

  function fileOf(ino: Ino): FileNode {
    const node = changeable(ino);
    if (node.kind !== "file") throw new ErrnoError(node.kind === "directory" ? "EISDIR" : "EINVAL");
    return node;
  }

  /** Throws EFBIG if a file of this size would not fit in an index. */
  function checkSize(size: number): void {
    if (size > BLOCKS_MAX * nodes.mounted.index.blockBytes) throw new ErrnoError("EFBIG");
  }

  function localOf(file: FileNode): Local {
    if (file.local !== null) return file.local;
    const local: Local = { data: store.retryIfDiskFull(() => data.create()), pieces: [] };
    try {
      if (file.parent !== null) store.append(lineOfFile(file, pathIn(file.parent, file.name), local));
    } catch (error) {
      data.drop(local.data, 0);
      throw error;
    }
    file.local = local;
    return local;
  }

  /** Returns the node's path, or null if it has been unlinked. */
  function pathOf(node: Node): ByteString | null {
    if (!isInTree(nodes, node)) return null;
    return node.parent === null ? ("/" as ByteString) : pathIn(node.parent, node.name);
  }

  return {
    write(ino, offset, bytes) {
      const file = fileOf(ino);
      if (bytes.length === 0) return;
      checkSize(offset + bytes.length);
      const { data: number, pieces } = localOf(file);
      const piece = { from: offset, to: offset + bytes.length };
      const end = Math.max(pieces.at(-1)?.to ?? 0, file.base?.size ?? 0);
      if (offset > end) {
        // The gap holds no data from the version, so extend the range over it. The hole in the data file reads as
        // zeros.
        data.truncate(number, end);
        piece.from = end;
      }
      // Write new bytes before overwriting existing ones, so that ENOSPC leaves the existing data intact.
      const parts = partsOf(pieces, offset, piece.to);
      for (const isLocal of [false, true])
        for (const { from, to } of parts.filter((part) => part.isLocal === isLocal))
          store.retryIfDiskFull(() => data.write(number, from, bytes.subarray(from - offset, to - offset)));
      const at = now();
      if (file.parent !== null) store.append({ kind: "write", data: number, ...piece, at });
      putWritten(file, piece.from, piece.to, at);
      store.reclaimSpace(false);
    },
    resize(ino, size) {
      const file = fileOf(ino);
      if (size === file.size) return;
      checkSize(size);
      const { data: number } = localOf(file);
      const at = now();
      if (file.parent !== null) store.append({ kind: "resize", data: number, size, at });
      const isShorter = size < file.size;
      putSize(file, size, at);
      if (isShorter) data.truncate(number, size);
      store.reclaimSpace(false);
    },
    setMode(ino, mode) {
      const node = changeable(ino);
      if (node.kind === "link" || node.mode === mode) return;
      const path = pathOf(node);
      if (path !== null) store.append({ kind: "mode", path, mode, at: node.modifiedNs });
      node.mode = mode;
    },
    setModified(ino, modifiedNs) {
      const node = changeable(ino);
      const path = pathOf(node);
      if (path !== null) store.append({ kind: "time", path, at: modifiedNs });
      node.modifiedNs = modifiedNs;
    },
    sync(ino) {
      const node = ino === null ? null : changeable(ino);
      if (node === null) store.sync("all");
      else store.sync(node.kind === "file" && node.local !== null ? node.local.data : null);
    },
  };
}
