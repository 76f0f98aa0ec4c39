/**
 * The in-memory nodes of the mounted tree.
 *
 * An unmodified entry of the mounted version needs no node, because its inode number identifies it in the index. A node
 * is created when an entry is modified, or when it must outlive its version. Every ancestor directory of a node is also
 * a node.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { KIND_DIRECTORY, KIND_LINK, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { kindOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import { type ByteString, byteString } from "../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../process/libc.ts";
import type { DataRange } from "../commit/draft.ts";
import { type InodeAttributes, type Ino, ROOT_INO } from "../file-system-interface.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { DIRECTORY_MODE, modeOfKind } from "./file-modes.ts";
import { createNameTable, type NameTable } from "./name-table.ts";
import { totalRangeBytes } from "./byte-ranges.ts";

/** The version that is mounted, together with the inode numbers and mtimes that we assign to its entries. */
export type MountedVersion = {
  readonly index: PackedIndex;
  readonly names: NameTable;
  /** The source of the version's blocks, or null if only its index is needed. */
  readonly version: VersionReader | null;
  /** Entry N has the inode number `firstIno` + N, except for the root, which always has `ROOT_INO`. */
  readonly firstIno: Ino;
  /** The mtime of each entry, in nanoseconds since the Unix epoch. */
  readonly modified: BigInt64Array;
};

/** A link to a node: a parent directory and a name in it. */
export type NodeLink = { readonly parent: DirectoryNode; readonly name: ByteString };

type NodeBase = {
  readonly ino: Ino;
  /** The FUSE lookup count. */
  lookupCount: number;
  /** The parent directory. Null for the root, and for a node that has been unlinked. */
  parent: DirectoryNode | null;
  name: ByteString;
  /** The node's other hard links, besides `parent` and `name`. */
  otherLinks: readonly NodeLink[];
  /** Permission bits. An upload resets them, because an image stores only the executable bit. */
  mode: number;
  modifiedNs: bigint;
  /** True if a newer version has replaced this node, so further writes to it could never be uploaded. */
  isReplaced: boolean;
};
export type DirectoryNode = NodeBase & {
  readonly kind: "directory";
  /**
   * The number of the directory in the mounted version whose entries this directory inherits, or -1 if it inherits
   * none.
   */
  base: number;
  /** Child nodes, which override the inherited entries. A null value hides an inherited entry that was removed. */
  readonly overrides: Map<ByteString, TreeNode | null>;
};
export type FileNode = NodeBase & {
  readonly kind: "file";
  size: number;
  /**
   * The version's file that supplies all bytes that are not local. Only its first `size` bytes apply, and later bytes
   * read as zeros.
   */
  base: { readonly mounted: MountedVersion; readonly entry: number; readonly size: number } | null;
  local: LocalData | null;
};
/** A file's locally written data: the number of its data file, and the valid byte ranges in it. */
export type LocalData = { readonly data: number; readonly pieces: DataRange[] };
export type LinkNode = NodeBase & { readonly kind: "link"; readonly target: ByteString };
export type TreeNode = DirectoryNode | FileNode | LinkNode;

export type NodeTable = {
  mounted: MountedVersion;
  root: DirectoryNode;
  readonly all: Map<Ino, TreeNode>;
  /** Maps the number of a directory in the mounted version to the node that inherits its entries. */
  byBase: Map<number, DirectoryNode>;
  /** The FUSE lookup count of each index entry that has no node. */
  lookupCounts: Uint32Array;
  /** The next unused inode number. */
  nextIno: Ino;
};

/** A shared empty array, since very few files have additional hard links. */
export const NO_LINKS: readonly NodeLink[] = [];

export function createMountedVersion(
  index: PackedIndex,
  version: VersionReader | null,
  firstIno: Ino,
  modified: BigInt64Array,
): MountedVersion {
  return { index, names: createNameTable(index), version, firstIno, modified };
}

export function createNodeTable(mounted: MountedVersion): NodeTable {
  const root: DirectoryNode = {
    kind: "directory",
    ino: ROOT_INO,
    lookupCount: 1, // The root is never freed.
    parent: null,
    name: "" as ByteString,
    otherLinks: NO_LINKS,
    mode: DIRECTORY_MODE,
    modifiedNs: mounted.modified[0] ?? 0n,
    isReplaced: false,
    base: 0,
    overrides: new Map(),
  };
  return {
    mounted,
    root,
    all: new Map([[ROOT_INO, root]]),
    byBase: new Map([[0, root]]),
    lookupCounts: new Uint32Array(mounted.index.entryCount),
    nextIno: mounted.firstIno + mounted.index.entryCount,
  };
}

/** Returns the fields that every locally created node starts with, before it is linked. */
export function newNodeFields(
  { nextIno: ino }: NodeTable,
  name: ByteString,
  modifiedNs: bigint,
): Omit<NodeBase, "mode"> {
  return { ino, lookupCount: 0, parent: null, name, otherLinks: NO_LINKS, modifiedNs, isReplaced: false };
}

/** Resolves an inode number to its node or, if it has none, to its entry in the mounted version. */
export function resolveInode(nodes: NodeTable, ino: Ino): TreeNode | number {
  const node = nodes.all.get(ino);
  if (node !== undefined) return node;
  const entry = ino - nodes.mounted.firstIno;
  if (entry <= 0 || entry >= nodes.mounted.index.entryCount) throw new ErrnoError("ENOENT");
  return entry;
}

/** Looks up a name in a directory. Returns a node, an index entry, or null if there is no such name. */
export function childOf(
  nodes: NodeTable,
  directory: TreeNode | number,
  name: ByteString,
): TreeNode | number | null {
  let base: number;
  if (typeof directory === "number") base = directoryOfEntry(nodes.mounted, directory);
  else {
    if (directory.kind !== "directory") throw new ErrnoError("ENOTDIR");
    const override = directory.overrides.get(name);
    if (override !== undefined) return override;
    ({ base } = directory);
  }
  const entry = base < 0 ? -1 : nodes.mounted.names.find(base, name);
  return entry < 0 ? null : entry;
}

export function directoryOfEntry({ index }: MountedVersion, entry: number): number {
  if (kindOf(index, entry) !== KIND_DIRECTORY) throw new ErrnoError("ENOTDIR");
  return index.directoryOf[entry] ?? 0;
}

export function targetOfEntry({ index }: MountedVersion, entry: number): ByteString {
  return byteString(index.targets.subarray(index.targetStarts[entry], index.targetStarts[entry + 1]));
}

export function attributesOf(mounted: MountedVersion, target: TreeNode | number): InodeAttributes {
  if (typeof target === "number") {
    const kind = kindOf(mounted.index, target);
    const size = kind === KIND_LINK ? targetBytes(mounted.index, target) : sizeOf(mounted.index, target);
    return {
      ino: mounted.firstIno + target,
      kind: kind === KIND_DIRECTORY ? "directory" : kind === KIND_LINK ? "link" : "file",
      size,
      stored: size,
      mode: modeOfKind(kind),
      names: 1,
      modifiedNs: mounted.modified[target] ?? 0n,
    };
  }
  const { ino, kind, mode, modifiedNs } = target;
  const size = kind === "file" ? target.size : kind === "link" ? target.target.length : 0;
  const names = kind === "directory" ? 1 : target.parent === null ? 0 : 1 + target.otherLinks.length;
  const stored = kind === "file" ? storedBytes(target) : size;
  return { ino, kind, size, stored, mode, names, modifiedNs };
}

function storedBytes({ size, base, local }: FileNode): number {
  return Math.min(size, (base?.size ?? 0) + totalRangeBytes(local?.pieces ?? []));
}

function targetBytes({ targetStarts }: PackedIndex, entry: number): number {
  return (targetStarts[entry + 1] ?? 0) - (targetStarts[entry] ?? 0);
}

/** Returns the node for an entry, creating it and its ancestors if necessary. */
export function ensureNode(nodes: NodeTable, target: TreeNode | number): TreeNode {
  if (typeof target !== "number") return target;
  const { mounted } = nodes;
  const { names, index } = mounted;
  const directory = index.directoryOf[target] ?? 0;
  const isDirectory = kindOf(index, target) === KIND_DIRECTORY;
  const parentDirectory = isDirectory ? names.parentOf(directory) : directory;
  const parent = nodes.byBase.get(parentDirectory) ?? ensureNode(nodes, names.entryOf(parentDirectory));
  assert(parent.kind === "directory", "a parent node is a directory");
  const name = names.nameOf(target);
  // The entry has been removed or replaced locally, and Linux has already dropped its reference to the inode.
  if (parent.overrides.has(name)) throw new ErrnoError("ENOENT");
  const node = newNode(mounted, target, parent, name, nodes.lookupCounts[target] ?? 0);
  nodes.lookupCounts[target] = 0;
  parent.overrides.set(name, node);
  nodes.all.set(node.ino, node);
  if (node.kind === "directory") nodes.byBase.set(directory, node);
  return node;
}

/**
 * Creates the node for an index entry. The literals avoid spreads for speed, because a mount may create a million nodes
 * at once.
 */
function newNode(
  mounted: MountedVersion,
  entry: number,
  parent: DirectoryNode,
  name: ByteString,
  lookupCount: number,
): TreeNode {
  const { index } = mounted;
  const kind = kindOf(index, entry);
  const ino = mounted.firstIno + entry;
  const modifiedNs = mounted.modified[entry] ?? 0n;
  const mode = modeOfKind(kind);
  const otherLinks = NO_LINKS;
  const isReplaced = false;
  if (kind === KIND_DIRECTORY) {
    const base = index.directoryOf[entry] ?? 0;
    return {
      kind: "directory",
      ino,
      lookupCount,
      parent,
      name,
      otherLinks,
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
      lookupCount,
      parent,
      name,
      otherLinks,
      mode,
      modifiedNs,
      isReplaced,
      target: targetOfEntry(mounted, entry),
    };
  const size = sizeOf(index, entry);
  const base = { mounted, entry, size };
  return {
    kind: "file",
    ino,
    lookupCount,
    parent,
    name,
    otherLinks,
    mode,
    modifiedNs,
    isReplaced,
    size,
    base,
    local: null,
  };
}
