/** Replays a journal onto a tree, and generates the minimal journal that reproduces a tree's changes. */
import { assert, unreachable } from "../../../../kernel/core/base/assert.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { journalRecordOfFile, applyResize, applyWrite } from "../changes/file-node-updates.ts";
import type { JournalRecord } from "./journal-format.ts";
import { dropIfUnreferenced, hasOriginalTimeAndMode, matchesVersion } from "../lookup-counts.ts";
import { DIRECTORY_MODE, fileMode, LINK_MODE } from "../file-modes.ts";
import {
  childOf,
  type DirectoryNode,
  type FileNode,
  type TreeNode,
  ensureNode,
  type NodeTable,
  type NodeLink,
  newNodeFields,
} from "../nodes.ts";
import { linkNode, unlinkNode, pathIn } from "../changes/node-links.ts";

/** Applies journal records to the tree. Call this before Linux has looked up any inode. */
export function replayJournal(nodes: NodeTable, changes: readonly JournalRecord[]): void {
  const byData = new Map<number, FileNode>();

  function nodeAt(path: ByteString): TreeNode {
    let at: TreeNode = nodes.root;
    for (const name of path.split("/")) if (name !== "") at = childNode(at, name as ByteString);
    return at;
  }

  function childNode(directory: TreeNode, name: ByteString): TreeNode {
    const found = childOf(nodes, directory, name);
    assert(found !== null, "the journal refers only to existing entries");
    return ensureNode(nodes, found);
  }

  function linkAt(path: ByteString): NodeLink {
    const slash = path.lastIndexOf("/");
    const parent = nodeAt(path.slice(0, slash) as ByteString);
    assert(parent.kind === "directory", "the parent of a journalled path is a directory");
    return { parent, name: path.slice(slash + 1) as ByteString };
  }

  /**
   * Removes a name. It creates no node for an index entry, because that entry may already be in the tree under a new
   * name.
   */
  function removeLink(link: NodeLink, at: bigint): void {
    const { parent, name } = link;
    const found = childOf(nodes, parent, name);
    parent.modifiedNs = at;
    if (typeof found === "number") parent.overrides.set(name, null);
    if (found === null || typeof found === "number") return;
    unlinkNode(nodes, found, link, at);
    if (found.parent === null) dropIfUnreferenced(nodes, found);
  }

  function put(path: ByteString, at: bigint, applyRecord: (name: ByteString) => TreeNode): void {
    const link = linkAt(path);
    removeLink(link, at);
    const node = applyRecord(link.name);
    nodes.nextIno += 1;
    nodes.all.set(node.ino, node);
    linkNode(node, link, at);
  }

  function putFile(change: Extract<JournalRecord, { readonly kind: "file" }>): void {
    const { path, at, executable, mode = fileMode(executable), size, base, data, pieces } = change;
    const { parent, name } = linkAt(path);
    const before = parent.modifiedNs;
    const existing = childOf(nodes, parent, name);
    const local = data === null ? null : { data, pieces: decodeRanges(pieces) };
    const content = { mode, size, base: base === null ? null : { mounted: nodes.mounted, ...base }, local };
    let file: FileNode;
    if (existing !== null && typeof existing !== "number" && existing.kind === "file") {
      // Update the node in place, because it may have other hard links.
      file = Object.assign(existing, { ...content, modifiedNs: at });
    } else {
      file = { ...newNodeFields(nodes, name, at), kind: "file", ...content };
      put(path, at, () => file);
    }
    if (data !== null) byData.set(data, file);
    if (existing !== null) parent.modifiedNs = before; // Modifying an existing file does not change its directory's mtime.
  }

  function applyRecord(change: JournalRecord): void {
    const { at } = change;
    switch (change.kind) {
      case "file":
        return putFile(change);
      case "directory":
        return put(change.path, at, (name) => {
          const { base, mode = DIRECTORY_MODE } = change;
          const fields = newNodeFields(nodes, name, at);
          const node: DirectoryNode = { ...fields, kind: "directory", mode, base, overrides: new Map() };
          if (base >= 0) nodes.byBase.set(base, node);
          return node;
        });
      case "link":
        return put(change.path, at, (name) => ({
          ...newNodeFields(nodes, name, at),
          kind: "link",
          mode: LINK_MODE,
          target: change.target,
        }));
      case "name": {
        const [node, link] = [nodeAt(change.path), linkAt(change.to)];
        removeLink(link, at);
        return linkNode(node, link, at);
      }
      case "remove":
        return removeLink(linkAt(change.path), at);
      case "rename":
        return rename(change);
      case "time":
        nodeAt(change.path).modifiedNs = at;
        return;
      case "mode":
        nodeAt(change.path).mode = change.mode;
        return;
      case "write": {
        const file = byData.get(change.data);
        if (file !== undefined) applyWrite(file, change.from, change.to, at);
        return;
      }
      case "resize": {
        const file = byData.get(change.data);
        if (file !== undefined) applyResize(file, change.size, at);
        return;
      }
      default:
        unreachable(change);
    }
  }

  function rename({ path, to, isExchange, at }: Extract<JournalRecord, { readonly kind: "rename" }>): void {
    const [source, target] = [linkAt(path), linkAt(to)];
    const node = childNode(source.parent, source.name);
    const existing = isExchange ? childNode(target.parent, target.name) : null;
    unlinkNode(nodes, node, source, at);
    if (existing === null) removeLink(target, at);
    else {
      unlinkNode(nodes, existing, target, at);
      linkNode(existing, source, at);
    }
    linkNode(node, target, at);
  }

  for (const change of changes) applyRecord(change);
}

function decodeRanges(ends: readonly number[]): { from: number; to: number }[] {
  const pieces: { from: number; to: number }[] = [];
  for (let at = 0; at + 1 < ends.length; at += 2) pieces.push({ from: ends[at] ?? 0, to: ends[at + 1] ?? 0 });
  return pieces;
}

/** Generates the minimal journal records that turn the mounted version into the current tree. */
export function* compactedRecordsOf({ mounted, root }: NodeTable): Generator<JournalRecord> {
  /** For each file with several hard links, the first of its paths for which we generated a record. */
  const firstPaths = new Map<TreeNode, ByteString>();

  function* changesIn(directory: DirectoryNode): Generator<JournalRecord> {
    for (const [name, node] of directory.overrides) {
      const path = pathIn(directory, name);
      const at = directory.modifiedNs;
      const first = node === null ? undefined : firstPaths.get(node);
      if (node !== null && node.otherLinks.length > 0) firstPaths.set(node, first ?? path);
      const link = { parent: directory, name };
      if (node === null) yield { kind: "remove", path, at };
      else if (first !== undefined) yield { kind: "name", path: first, to: path, at };
      else if (matchesVersion(mounted, node, link)) {
        if (node.kind === "directory") yield* changesIn(node);
        else if (!hasOriginalTimeAndMode(mounted, node, link)) yield* timeAndMode(node, path);
      } else yield* recordsCreating(node, path);
    }
    // Emit the directory's mtime last, because replaying each entry above overwrites it.
    const hasChangedAttributes =
      matchesVersion(mounted, directory) && !hasOriginalTimeAndMode(mounted, directory);
    if (directory.overrides.size === 0 && !hasChangedAttributes) return;
    const path = directory.parent === null ? "/" : pathIn(directory.parent, directory.name);
    yield* timeAndMode(directory, path as ByteString);
  }

  function* timeAndMode({ mode, modifiedNs: at }: TreeNode, path: ByteString): Generator<JournalRecord> {
    yield { kind: "time", path, at };
    yield { kind: "mode", path, mode, at };
  }

  function* recordsCreating(node: TreeNode, path: ByteString): Generator<JournalRecord> {
    const at = node.modifiedNs;
    if (node.kind === "link") yield { kind: "link", path, target: node.target, at };
    else if (node.kind === "file") yield journalRecordOfFile(node, path, node.local);
    else {
      yield { kind: "directory", path, base: node.base, mode: node.mode, at };
      yield* changesIn(node);
    }
  }

  yield* changesIn(root);
}

/** Returns true if uploading the tree would change the image. Timestamps are not part of an image. */
export function hasLocalChanges({ mounted, root }: NodeTable): boolean {
  const isChangedIn = (directory: DirectoryNode): boolean => {
    for (const [name, node] of directory.overrides) {
      if (node === null || !matchesVersion(mounted, node, { parent: directory, name })) return true;
      if (node.kind === "directory" && isChangedIn(node)) return true;
    }
    return false;
  };
  return isChangedIn(root);
}
