/**
 * Implements the write operations that change names: create, link, remove and rename. Each operation is validated, then
 * appended to the journal, and only then applied to the tree.
 */
import { TARGET_BYTES_MAX } from "../../../kernel/index/limits.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../disk/libc.ts";
import type { Attributes, Changes, Ino } from "../file-system.ts";
import { now } from "../nanoseconds.ts";
import { createContentChanges } from "./content-changes.ts";
import { lineOfFile } from "./file-changes.ts";
import type { Change } from "./journal-lines.ts";
import { dropUnknown } from "./knowledge.ts";
import { list } from "./list.ts";
import { LINK_MODE } from "./modes.ts";
import {
  attributesOf,
  childOf,
  type DirectoryNode,
  type FileNode,
  type Local,
  type Node,
  nodeOf,
  type Nodes,
  NO_PLACES,
  type Place,
  withNumber,
} from "./nodes.ts";
import { attach, checkPlace, detach, isInside, isInTree, pathIn } from "./places.ts";
import type { Store } from "./store.ts";

/** @param forgot  called when a node has neither names nor FUSE lookups left */
export function createChanges(nodes: Nodes, store: Store, forgot: (node: Node) => void): Changes {
  const { data } = store;

  /** Returns the node of a directory that is still in the tree, so that its entries can be modified. */
  function directoryOf(ino: Ino): DirectoryNode {
    const node = nodeOf(nodes, withNumber(nodes, ino));
    if (node.kind !== "directory") throw new ErrnoError("ENOTDIR");
    if (!isInTree(nodes, node)) throw new ErrnoError("ENOENT");
    return node;
  }

  /** Returns the parent directory for a new entry, after checking that the name is valid and unused. */
  function directoryForNew(ino: Ino, name: ByteString): DirectoryNode {
    const directory = directoryOf(ino);
    checkPlace(nodes, directory, name, null);
    if (childOf(nodes, directory, name) !== null) throw new ErrnoError("EEXIST");
    return directory;
  }

  function childIn(directory: DirectoryNode, name: ByteString): Node | null {
    const found = childOf(nodes, directory, name);
    return found === null ? null : nodeOf(nodes, found);
  }

  function leave(node: Node, place: Place, at: bigint): void {
    detach(nodes, node, place, at);
    const gone = node.parent === null ? dropUnknown(nodes, node) : null;
    if (gone !== null) forgot(gone);
  }

  type Fresh = {
    readonly ino: Ino;
    readonly lookupCount: 0;
    readonly parent: null;
    name: ByteString;
    otherLinks: readonly Place[];
    modifiedNs: bigint;
    isReplaced: boolean;
  };

  /** @param make  builds the new node and its journal record */
  function create(
    ino: Ino,
    name: ByteString,
    make: (fresh: Fresh, path: ByteString, at: bigint) => readonly [Node, Change],
  ): Attributes {
    const directory = directoryForNew(ino, name);
    const at = now();
    const fresh: Fresh = {
      ino: nodes.nextIno,
      lookupCount: 0,
      parent: null,
      name,
      otherLinks: NO_PLACES,
      modifiedNs: at,
      isReplaced: false,
    };
    const [node, change] = make(fresh, pathIn(directory, name), at);
    if (node.kind === "directory") checkPlace(nodes, directory, name, node);
    store.append(change);
    nodes.nextIno += 1;
    nodes.all.set(node.ino, node);
    attach(node, { parent: directory, name }, at);
    store.reclaimSpace(false);
    return attributesOf(nodes.mounted, node);
  }

  function remove(ino: Ino, name: ByteString, check: (node: Node) => void): void {
    const directory = directoryOf(ino);
    const node = childIn(directory, name);
    if (node === null) throw new ErrnoError("ENOENT");
    check(node);
    const at = now();
    store.append({ kind: "remove", path: pathIn(directory, name), at });
    leave(node, { parent: directory, name }, at);
    store.reclaimSpace(false);
  }

  const hasNames = (directory: Node): boolean => list(nodes, directory).length > 0;

  return {
    ...createContentChanges(nodes, store),
    createFile: (directory, name, mode) =>
      create(directory, name, (fresh, path) => {
        const local: Local = { data: store.retryIfDiskFull(() => data.create()), pieces: [] };
        const file: FileNode = { ...fresh, kind: "file", mode, size: 0, base: null, local };
        return [file, lineOfFile(file, path, local)];
      }),
    createDirectory: (directory, name, mode) =>
      create(directory, name, (fresh, path, at) => [
        { ...fresh, kind: "directory", mode, base: -1, overrides: new Map<ByteString, Node | null>() },
        { kind: "directory", path, base: -1, mode, at },
      ]),
    createLink(directory, name, target) {
      if (target === "") throw new ErrnoError("ENOENT");
      if (target.length > TARGET_BYTES_MAX) throw new ErrnoError("ENAMETOOLONG");
      return create(directory, name, (fresh, path, at) => [
        { ...fresh, kind: "link", mode: LINK_MODE, target },
        { kind: "link", path, target, at },
      ]);
    },
    addName(ino, to, name) {
      const node = nodeOf(nodes, withNumber(nodes, ino));
      const directory = directoryForNew(to, name);
      if (node.kind === "directory") throw new ErrnoError("EPERM");
      if (node.parent === null) throw new ErrnoError("ENOENT");
      const at = now();
      const path = pathIn(node.parent, node.name);
      store.append({ kind: "name", path, to: pathIn(directory, name), at });
      attach(node, { parent: directory, name }, at);
      return attributesOf(nodes.mounted, node);
    },
    removeFile: (directory, name) =>
      remove(directory, name, (node) => {
        if (node.kind === "directory") throw new ErrnoError("EISDIR");
      }),
    removeDirectory: (directory, name) =>
      remove(directory, name, (node) => {
        if (node.kind !== "directory") throw new ErrnoError("ENOTDIR");
        if (hasNames(node)) throw new ErrnoError("ENOTEMPTY");
      }),
    rename(from, to, mode) {
      const [source, target] = [directoryOf(from.directory), directoryOf(to.directory)];
      const node = childIn(source, from.name);
      const there = childIn(target, to.name);
      if (node === null) throw new ErrnoError("ENOENT");
      if (mode === "keep" && there !== null) throw new ErrnoError("EEXIST");
      if (mode === "exchange" && there === null) throw new ErrnoError("ENOENT");
      if (isInside(target, node)) throw new ErrnoError("EINVAL");
      if (there !== null && isInside(source, there))
        throw new ErrnoError(mode === "exchange" ? "EINVAL" : "ENOTEMPTY");
      if (node === there) return;
      if (mode === "replace" && there !== null) {
        if (node.kind === "directory" && there.kind !== "directory") throw new ErrnoError("ENOTDIR");
        if (node.kind !== "directory" && there.kind === "directory") throw new ErrnoError("EISDIR");
        if (there.kind === "directory" && hasNames(there)) throw new ErrnoError("ENOTEMPTY");
      }
      checkPlace(nodes, target, to.name, node);
      const isExchange = mode === "exchange";
      if (isExchange) checkPlace(nodes, source, from.name, there);
      const at = now();
      const [path, end] = [pathIn(source, from.name), pathIn(target, to.name)];
      store.append({ kind: "rename", path, to: end, isExchange, at });
      const [left, taken] = [
        { parent: source, name: from.name },
        { parent: target, name: to.name },
      ];
      detach(nodes, node, left, at);
      if (there !== null && isExchange) {
        detach(nodes, there, taken, at);
        attach(there, left, at);
      } else if (there !== null) leave(there, taken, at);
      attach(node, taken, at);
      if (there !== null && node.kind === "file" && node.local !== null) data.markReplacing(node.local.data);
      store.reclaimSpace(false);
    },
  };
}
