/**
 * The in-memory nodes of the mounted tree.
 *
 * An unmodified entry of the mounted version needs no node, because its inode number identifies it in the index. A node
 * is created when an entry is modified, or when it must outlive its version. Every ancestor directory of a node is also
 * a node.
 */
import { assert } from "../../../kernel/assert.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../kernel/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/index/view.ts";
import { type ByteString, byteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../disk/libc.ts";
import type { Piece } from "../draft.ts";
import { type Attributes, type Ino, ROOT } from "../file-system.ts";
import type { Version } from "../version.ts";
import { DIRECTORY_MODE, modeOfKind } from "./modes.ts";
import { createNames, type Names } from "./names.ts";
import { bytesIn } from "./pieces.ts";

/** A version as the tree serves it, with the inode numbers and mtimes of its entries. */
export type Shown = {
  readonly index: PackedIndex;
  readonly names: Names;
  /** The source of the version's blocks, or null if only its index is needed. */
  readonly version: Version | null;
  /** Entry N has the inode number `firstIno` + N, except for the root, which always has `ROOT`. */
  readonly firstIno: Ino;
  /** The mtime of each entry, in nanoseconds since the Unix epoch. */
  readonly modified: BigInt64Array;
};

/** A link to a node: a parent directory and a name in it. */
export type Place = { readonly parent: DirectoryNode; readonly name: ByteString };

type Common = {
  readonly ino: Ino;
  /** The FUSE lookup count. */
  lookupCount: number;
  /** Null for the root, and for a node that has been unlinked. */
  parent: DirectoryNode | null;
  name: ByteString;
  /** The node's other hard links, besides `parent` and `name`. */
  otherLinks: readonly Place[];
  /** Permission bits. They last only until the changes are uploaded. */
  mode: number;
  modifiedNs: bigint;
  /** True if a newer version has replaced this node, so further writes to it could never be uploaded. */
  isReplaced: boolean;
};
export type DirectoryNode = Common & {
  readonly kind: "directory";
  /** The directory in the mounted version whose entries this directory inherits, or -1 for none. */
  base: number;
  /** Child nodes, which override the inherited entries. A null value hides an inherited entry that was removed. */
  readonly overrides: Map<ByteString, Node | null>;
};
export type FileNode = Common & {
  readonly kind: "file";
  size: number;
  /**
   * The version's file that supplies all bytes that are not local. Only its first `size` bytes apply, and later bytes
   * read as zeros.
   */
  base: { readonly mounted: Shown; readonly entry: number; readonly size: number } | null;
  local: Local | null;
};
/** A file's locally written data: the number of its data file, and the valid byte ranges in it. */
export type Local = { readonly data: number; readonly pieces: Piece[] };
export type LinkNode = Common & { readonly kind: "link"; readonly target: ByteString };
export type Node = DirectoryNode | FileNode | LinkNode;

export type Nodes = {
  mounted: Shown;
  root: DirectoryNode;
  readonly all: Map<Ino, Node>;
  /** Directory nodes, keyed by their `base` directory in the mounted version. */
  byBase: Map<number, DirectoryNode>;
  /** The FUSE lookup count of each index entry that has no node. */
  lookupCounts: Uint32Array;
  /** The next unused inode number. */
  nextIno: Ino;
};

/** A shared empty array, since very few files have additional hard links. */
export const NO_PLACES: readonly Place[] = [];

export function showing(
  index: PackedIndex,
  version: Version | null,
  first: Ino,
  modified: BigInt64Array,
): Shown {
  return { index, names: createNames(index), version, firstIno: first, modified };
}

export function createNodes(shown: Shown): Nodes {
  const root: DirectoryNode = {
    kind: "directory",
    ino: ROOT,
    lookupCount: 1, // The root is never freed.
    parent: null,
    name: "" as ByteString,
    otherLinks: NO_PLACES,
    mode: DIRECTORY_MODE,
    modifiedNs: shown.modified[0] ?? 0n,
    isReplaced: false,
    base: 0,
    overrides: new Map(),
  };
  return {
    mounted: shown,
    root,
    all: new Map([[ROOT, root]]),
    byBase: new Map([[0, root]]),
    lookupCounts: new Uint32Array(shown.index.entryCount),
    nextIno: shown.firstIno + shown.index.entryCount,
  };
}

/** Resolves an inode number to its node or, if it has none, to its entry in the mounted version. */
export function withNumber(nodes: Nodes, ino: Ino): Node | number {
  const node = nodes.all.get(ino);
  if (node !== undefined) return node;
  const entry = ino - nodes.mounted.firstIno;
  if (entry <= 0 || entry >= nodes.mounted.index.entryCount) throw new ErrnoError("ENOENT");
  return entry;
}

/** Looks up a name in a directory. Returns a node, an index entry, or null if there is no such name. */
export function childOf(nodes: Nodes, directory: Node | number, name: ByteString): Node | number | null {
  let base: number;
  if (typeof directory === "number") base = directoryOfEntry(nodes.mounted, directory);
  else {
    if (directory.kind !== "directory") throw new ErrnoError("ENOTDIR");
    const own = directory.overrides.get(name);
    if (own !== undefined) return own;
    ({ base } = directory);
  }
  const entry = base < 0 ? -1 : nodes.mounted.names.find(base, name);
  return entry < 0 ? null : entry;
}

export function directoryOfEntry({ index }: Shown, entry: number): number {
  if (kindOf(index, entry) !== KIND_DIRECTORY) throw new ErrnoError("ENOTDIR");
  return index.directoryOf[entry] ?? 0;
}

export function targetOfEntry({ index }: Shown, entry: number): ByteString {
  return byteString(index.targets.subarray(index.targetStarts[entry], index.targetStarts[entry + 1]));
}

export function attributesOf(shown: Shown, of: Node | number): Attributes {
  if (typeof of === "number") {
    const kind = kindOf(shown.index, of);
    const size = kind === KIND_LINK ? targetBytes(shown.index, of) : sizeOf(shown.index, of);
    return {
      ino: shown.firstIno + of,
      kind: kind === KIND_DIRECTORY ? "directory" : kind === KIND_LINK ? "link" : "file",
      size,
      stored: size,
      mode: modeOfKind(kind),
      names: 1,
      modifiedNs: shown.modified[of] ?? 0n,
    };
  }
  const { ino, kind, mode, modifiedNs } = of;
  const size = kind === "file" ? of.size : kind === "link" ? of.target.length : 0;
  const names = kind === "directory" ? 1 : of.parent === null ? 0 : 1 + of.otherLinks.length;
  const stored = kind === "file" ? storedBytes(of) : size;
  return { ino, kind, size, stored, mode, names, modifiedNs };
}

function storedBytes({ size, base, local }: FileNode): number {
  return Math.min(size, (base?.size ?? 0) + bytesIn(local?.pieces ?? []));
}

function targetBytes({ targetStarts }: PackedIndex, entry: number): number {
  return (targetStarts[entry + 1] ?? 0) - (targetStarts[entry] ?? 0);
}

/** Returns the node for an entry, creating it and its ancestors if necessary. */
export function nodeOf(nodes: Nodes, of: Node | number): Node {
  if (typeof of !== "number") return of;
  const { mounted: shown } = nodes;
  const { names, index } = shown;
  const own = index.directoryOf[of] ?? 0;
  const isDirectory = kindOf(index, of) === KIND_DIRECTORY;
  const above = isDirectory ? names.parentOf(own) : own;
  const parent = nodes.byBase.get(above) ?? nodeOf(nodes, names.entryOf(above));
  assert(parent.kind === "directory", "a parent node is a directory");
  const name = names.nameOf(of);
  // The entry was removed, and Linux has already forgotten it.
  if (parent.overrides.has(name)) throw new ErrnoError("ENOENT");
  const node = newNode(shown, of, parent, name, nodes.lookupCounts[of] ?? 0);
  nodes.lookupCounts[of] = 0;
  parent.overrides.set(name, node);
  nodes.all.set(node.ino, node);
  if (node.kind === "directory") nodes.byBase.set(own, node);
  return node;
}

/**
 * Creates the node for an index entry. The literals avoid spreads for speed, because a mount may create a million nodes
 * at once.
 */
function newNode(shown: Shown, entry: number, parent: DirectoryNode, name: ByteString, known: number): Node {
  const { index } = shown;
  const kind = kindOf(index, entry);
  const ino = shown.firstIno + entry;
  const modifiedNs = shown.modified[entry] ?? 0n;
  const mode = modeOfKind(kind);
  const others = NO_PLACES;
  const isReplaced = false;
  if (kind === KIND_DIRECTORY) {
    const base = index.directoryOf[entry] ?? 0;
    return {
      kind: "directory",
      ino,
      lookupCount: known,
      parent,
      name,
      otherLinks: others,
      mode,
      modifiedNs,
      isReplaced,
      base,
      overrides: new Map(),
    };
  }
  if (kind === KIND_LINK)
    return {
      kind: "link",
      ino,
      lookupCount: known,
      parent,
      name,
      otherLinks: others,
      mode,
      modifiedNs,
      isReplaced,
      target: targetOfEntry(shown, entry),
    };
  const size = sizeOf(index, entry);
  const base = { mounted: shown, entry, size };
  return {
    kind: "file",
    ino,
    lookupCount: known,
    parent,
    name,
    otherLinks: others,
    mode,
    modifiedNs,
    isReplaced,
    size,
    base,
    local: null,
  };
}
