/** Replays a journal onto a tree, and generates the minimal journal that reproduces a tree's changes. */
import { assert, unreachable } from "../../../kernel/assert.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { lineOfFile, putSize, putWritten } from "./file-changes.ts";
import type { Change } from "./journal-lines.ts";
import { dropUnknown, hasTimeAndMode, isOfVersion } from "./knowledge.ts";
import { DIRECTORY_MODE, fileMode, LINK_MODE } from "./modes.ts";
import {
  childOf,
  type DirectoryNode,
  type FileNode,
  type Node,
  nodeOf,
  type Nodes,
  NO_PLACES,
  type Place,
} from "./nodes.ts";
import { attach, detach, pathIn } from "./places.ts";

/** Applies journal records to the tree. Call this before Linux has looked up any inode. */
export function replay(nodes: Nodes, changes: readonly Change[]): void {
  const byData = new Map<number, FileNode>();

  function nodeAt(path: ByteString): Node {
    let at: Node = nodes.root;
    for (const name of path.split("/")) if (name !== "") at = inner(at, name as ByteString);
    return at;
  }

  function inner(directory: Node, name: ByteString): Node {
    const found = childOf(nodes, directory, name);
    assert(found !== null, "the journal refers only to existing entries");
    return nodeOf(nodes, found);
  }

  function placeOf(path: ByteString): Place {
    const slash = path.lastIndexOf("/");
    const parent = nodeAt(path.slice(0, slash) as ByteString);
    assert(parent.kind === "directory", "the parent of a journalled path is a directory");
    return { parent, name: path.slice(slash + 1) as ByteString };
  }

  /**
   * Removes a name. It creates no node for an index entry, because that entry may already be in the tree under a new
   * name.
   */
  function leave(place: Place, at: bigint): void {
    const { parent, name } = place;
    const found = childOf(nodes, parent, name);
    parent.modifiedNs = at;
    if (typeof found === "number") parent.overrides.set(name, null);
    if (found === null || typeof found === "number") return;
    detach(nodes, found, place, at);
    if (found.parent === null) dropUnknown(nodes, found);
  }

  function put(path: ByteString, at: bigint, make: (name: ByteString) => Node): void {
    const place = placeOf(path);
    leave(place, at);
    const node = make(place.name);
    nodes.nextIno += 1;
    nodes.all.set(node.ino, node);
    attach(node, place, at);
  }

  function putFile(change: Extract<Change, { readonly kind: "file" }>): void {
    const { path, at, executable, mode = fileMode(executable), size, base, data, pieces } = change;
    const { parent, name } = placeOf(path);
    const before = parent.modifiedNs;
    const there = childOf(nodes, parent, name);
    const local = data === null ? null : { data, pieces: piecesOf(pieces) };
    const content = { mode, size, base: base === null ? null : { mounted: nodes.mounted, ...base }, local };
    let file: FileNode;
    if (there !== null && typeof there !== "number" && there.kind === "file") {
      // Update the node in place, because it may have other hard links.
      file = Object.assign(there, { ...content, modifiedNs: at });
    } else {
      file = { ...fresh(name, at), kind: "file", ...content };
      put(path, at, () => file);
    }
    if (data !== null) byData.set(data, file);
    if (there !== null) parent.modifiedNs = before; // Modifying an existing file does not change its directory's mtime.
  }

  const fresh = (name: ByteString, at: bigint) => ({
    ino: nodes.nextIno,
    lookupCount: 0,
    parent: null,
    name,
    otherLinks: NO_PLACES,
    modifiedNs: at,
    isReplaced: false,
  });

  function make(change: Change): void {
    const { at } = change;
    switch (change.kind) {
      case "file":
        return putFile(change);
      case "directory":
        return put(change.path, at, (name) => {
          const { base, mode = DIRECTORY_MODE } = change;
          const node: DirectoryNode = { ...fresh(name, at), kind: "directory", mode, base, overrides: new Map() };
          if (base >= 0) nodes.byBase.set(base, node);
          return node;
        });
      case "link":
        return put(change.path, at, (name) => ({
          ...fresh(name, at),
          kind: "link",
          mode: LINK_MODE,
          target: change.target,
        }));
      case "name": {
        const [node, place] = [nodeAt(change.path), placeOf(change.to)];
        leave(place, at);
        return attach(node, place, at);
      }
      case "remove":
        return leave(placeOf(change.path), at);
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
        if (file !== undefined) putWritten(file, change.from, change.to, at);
        return;
      }
      case "resize": {
        const file = byData.get(change.data);
        if (file !== undefined) putSize(file, change.size, at);
        return;
      }
      default:
        unreachable(change);
    }
  }

  function rename({ path, to, isExchange, at }: Extract<Change, { readonly kind: "rename" }>): void {
    const [source, target] = [placeOf(path), placeOf(to)];
    const node = inner(source.parent, source.name);
    const there = isExchange ? inner(target.parent, target.name) : null;
    detach(nodes, node, source, at);
    if (there === null) leave(target, at);
    else {
      detach(nodes, there, target, at);
      attach(there, source, at);
    }
    attach(node, target, at);
  }

  for (const change of changes) make(change);
}

function piecesOf(ends: readonly number[]): { from: number; to: number }[] {
  const pieces: { from: number; to: number }[] = [];
  for (let at = 0; at + 1 < ends.length; at += 2) pieces.push({ from: ends[at] ?? 0, to: ends[at + 1] ?? 0 });
  return pieces;
}

/** Generates the minimal journal records that turn the mounted version into the current tree. */
export function* changesOf({ mounted: shown, root }: Nodes): Generator<Change> {
  /** For each file with hard links, the first path that was emitted. */
  const named = new Map<Node, ByteString>();

  function* changesIn(directory: DirectoryNode): Generator<Change> {
    for (const [name, node] of directory.overrides) {
      const path = pathIn(directory, name);
      const at = directory.modifiedNs;
      const first = node === null ? undefined : named.get(node);
      if (node !== null && node.otherLinks.length > 0) named.set(node, first ?? path);
      const place = { parent: directory, name };
      if (node === null) yield { kind: "remove", path, at };
      else if (first !== undefined) yield { kind: "name", path: first, to: path, at };
      else if (isOfVersion(shown, node, place)) {
        if (node.kind === "directory") yield* changesIn(node);
        else if (!hasTimeAndMode(shown, node, place)) yield* timeAndMode(node, path);
      } else yield* changeTo(node, path);
    }
    // Emit the directory's mtime last, because replaying each entry above overwrites it.
    const isMarked = isOfVersion(shown, directory) && !hasTimeAndMode(shown, directory);
    if (directory.overrides.size === 0 && !isMarked) return;
    const path = directory.parent === null ? "/" : pathIn(directory.parent, directory.name);
    yield* timeAndMode(directory, path as ByteString);
  }

  function* timeAndMode({ mode, modifiedNs: at }: Node, path: ByteString): Generator<Change> {
    yield { kind: "time", path, at };
    yield { kind: "mode", path, mode, at };
  }

  function* changeTo(node: Node, path: ByteString): Generator<Change> {
    const at = node.modifiedNs;
    if (node.kind === "link") yield { kind: "link", path, target: node.target, at };
    else if (node.kind === "file") yield lineOfFile(node, path, node.local);
    else {
      yield { kind: "directory", path, base: node.base, mode: node.mode, at };
      yield* changesIn(node);
    }
  }

  yield* changesIn(root);
}

/** Returns true if uploading the tree would change the image. Timestamps are not part of an image. */
export function isChanged({ mounted: shown, root }: Nodes): boolean {
  const isChangedIn = (directory: DirectoryNode): boolean => {
    for (const [name, node] of directory.overrides) {
      if (node === null || !isOfVersion(shown, node, { parent: directory, name })) return true;
      if (node.kind === "directory" && isChangedIn(node)) return true;
    }
    return false;
  };
  return isChangedIn(root);
}
