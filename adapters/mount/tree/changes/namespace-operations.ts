/**
 * Implements the write operations that change names: create, link, remove and rename. Each operation is validated, then
 * appended to the journal, and only then applied to the tree.
 */
import { TARGET_BYTES_MAX } from "../../../../kernel/core/index/limits.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../../process/libc.ts";
import type { InodeAttributes, WriteOperations, Ino } from "../../file-system-interface.ts";
import { nowNs } from "../../timestamps.ts";
import { createInodeOperations } from "./inode-operations.ts";
import { journalRecordOfFile } from "./file-node-updates.ts";
import type { JournalRecord } from "../journal/journal-format.ts";
import { dropIfUnreferenced } from "../lookup-counts.ts";
import { listChildren } from "../list-directory.ts";
import { LINK_MODE } from "../file-modes.ts";
import {
  attributesOf,
  childOf,
  type DirectoryNode,
  type FileNode,
  type LocalData,
  type TreeNode,
  ensureNode,
  type NodeTable,
  type NodeLink,
  resolveInode,
  newNodeFields,
} from "../nodes.ts";
import { linkNode, checkPathLimits, unlinkNode, isInside, isInTree, pathIn } from "./node-links.ts";
import type { ChangeStore } from "../journal/change-store.ts";

type NewNodeFields = ReturnType<typeof newNodeFields>;

/** @param onReleased  called when a node has been unlinked from every directory and Linux no longer references it */
export function createWriteOperations(
  nodes: NodeTable,
  store: ChangeStore,
  onReleased: (node: TreeNode) => void,
): WriteOperations {
  const { data } = store;

  /**
   * Returns the node of a directory whose entries are about to be modified. The directory must not have been removed.
   */
  function directoryOf(ino: Ino): DirectoryNode {
    const node = ensureNode(nodes, resolveInode(nodes, ino));
    if (node.kind !== "directory") throw new ErrnoError("ENOTDIR");
    if (!isInTree(nodes, node)) throw new ErrnoError("ENOENT");
    return node;
  }

  /** Returns the parent directory for a new entry, after checking that the name is valid and unused. */
  function parentForNewEntry(ino: Ino, name: ByteString): DirectoryNode {
    const directory = directoryOf(ino);
    checkPathLimits(nodes, directory, name, null);
    if (childOf(nodes, directory, name) !== null) throw new ErrnoError("EEXIST");
    return directory;
  }

  function childIn(directory: DirectoryNode, name: ByteString): TreeNode | null {
    const found = childOf(nodes, directory, name);
    return found === null ? null : ensureNode(nodes, found);
  }

  function removeLink(node: TreeNode, link: NodeLink, at: bigint): void {
    unlinkNode(nodes, node, link, at);
    const released = node.parent === null ? dropIfUnreferenced(nodes, node) : null;
    if (released !== null) onReleased(released);
  }

  /** @param make  builds the new node and its journal record */
  function create(
    ino: Ino,
    name: ByteString,
    make: (fields: NewNodeFields, path: ByteString, at: bigint) => readonly [TreeNode, JournalRecord],
  ): InodeAttributes {
    const directory = parentForNewEntry(ino, name);
    const at = nowNs();
    const [node, change] = make(newNodeFields(nodes, name, at), pathIn(directory, name), at);
    if (node.kind === "directory") checkPathLimits(nodes, directory, name, node);
    store.append(change);
    nodes.nextIno += 1;
    nodes.all.set(node.ino, node);
    linkNode(node, { parent: directory, name }, at);
    store.reclaimSpace(false);
    return attributesOf(nodes.mounted, node);
  }

  function remove(ino: Ino, name: ByteString, check: (node: TreeNode) => void): void {
    const directory = directoryOf(ino);
    const node = childIn(directory, name);
    if (node === null) throw new ErrnoError("ENOENT");
    check(node);
    const at = nowNs();
    store.append({ kind: "remove", path: pathIn(directory, name), at });
    removeLink(node, { parent: directory, name }, at);
    store.reclaimSpace(false);
  }

  const isNonEmpty = (directory: TreeNode): boolean => listChildren(nodes, directory).length > 0;

  return {
    ...createInodeOperations(nodes, store),
    createFile: (directory, name, mode) =>
      create(directory, name, (fields, path) => {
        const local: LocalData = { data: store.retryIfDiskFull(() => data.create()), pieces: [] };
        const file: FileNode = { ...fields, kind: "file", mode, size: 0, base: null, local };
        return [file, journalRecordOfFile(file, path, local)];
      }),
    createDirectory: (directory, name, mode) =>
      create(directory, name, (fields, path, at) => [
        { ...fields, kind: "directory", mode, base: -1, overrides: new Map<ByteString, TreeNode | null>() },
        { kind: "directory", path, base: -1, mode, at },
      ]),
    createLink(directory, name, target) {
      if (target === "") throw new ErrnoError("ENOENT");
      if (target.length > TARGET_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
      return create(directory, name, (fields, path, at) => [
        { ...fields, kind: "link", mode: LINK_MODE, target },
        { kind: "link", path, target, at },
      ]);
    },
    addName(ino, to, name) {
      const node = ensureNode(nodes, resolveInode(nodes, ino));
      const directory = parentForNewEntry(to, name);
      if (node.kind === "directory") throw new ErrnoError("EPERM");
      if (node.parent === null) throw new ErrnoError("ENOENT");
      const at = nowNs();
      const path = pathIn(node.parent, node.name);
      store.append({ kind: "name", path, to: pathIn(directory, name), at });
      linkNode(node, { parent: directory, name }, at);
      return attributesOf(nodes.mounted, node);
    },
    removeFile: (directory, name) =>
      remove(directory, name, (node) => {
        if (node.kind === "directory") throw new ErrnoError("EISDIR");
      }),
    removeDirectory: (directory, name) =>
      remove(directory, name, (node) => {
        if (node.kind !== "directory") throw new ErrnoError("ENOTDIR");
        if (isNonEmpty(node)) throw new ErrnoError("ENOTEMPTY");
      }),
    rename(from, to, mode) {
      const [source, target] = [directoryOf(from.directory), directoryOf(to.directory)];
      const node = childIn(source, from.name);
      const existing = childIn(target, to.name);
      if (node === null) throw new ErrnoError("ENOENT");
      if (mode === "keep" && existing !== null) throw new ErrnoError("EEXIST");
      if (mode === "exchange" && existing === null) throw new ErrnoError("ENOENT");
      if (isInside(target, node)) throw new ErrnoError("EINVAL");
      if (existing !== null && isInside(source, existing))
        throw new ErrnoError(mode === "exchange" ? "EINVAL" : "ENOTEMPTY");
      if (node === existing) return;
      if (mode === "replace" && existing !== null) {
        if (node.kind === "directory" && existing.kind !== "directory") throw new ErrnoError("ENOTDIR");
        if (node.kind !== "directory" && existing.kind === "directory") throw new ErrnoError("EISDIR");
        if (existing.kind === "directory" && isNonEmpty(existing)) throw new ErrnoError("ENOTEMPTY");
      }
      checkPathLimits(nodes, target, to.name, node);
      const isExchange = mode === "exchange";
      if (isExchange) checkPathLimits(nodes, source, from.name, existing);
      const at = nowNs();
      const [path, newPath] = [pathIn(source, from.name), pathIn(target, to.name)];
      store.append({ kind: "rename", path, to: newPath, isExchange, at });
      const [oldLink, newLink] = [
        { parent: source, name: from.name },
        { parent: target, name: to.name },
      ];
      unlinkNode(nodes, node, oldLink, at);
      if (existing !== null && isExchange) {
        unlinkNode(nodes, existing, newLink, at);
        linkNode(existing, oldLink, at);
      } else if (existing !== null) removeLink(existing, newLink, at);
      linkNode(node, newLink, at);
      if (existing !== null && node.kind === "file" && node.local !== null)
        data.markReplacing(node.local.data);
      store.reclaimSpace(false);
    },
  };
}
