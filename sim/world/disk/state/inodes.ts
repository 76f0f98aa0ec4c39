/**
 * The inodes of a simulated disk (files, directories and symbolic links), and the effect of a power cut on the data of
 * one file.
 */
import type { FileName, FileStat } from "../../../../kernel/storage/io/syscall-types.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { NO_WRITEBACK_ERRORS, type WritebackErrors } from "./writeback-errors.ts";
import { type FileBytes, fileBytesOf, hasHoles, withSize, allBytesOf, withWrite } from "./file-bytes.ts";
import { getOrCreate } from "../../../invariants/tables.ts";

const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;
const CRASH_STATES_MAX = 8; // Number of past states of a file that one crash can mix. Each state costs a copy of the file.

/** Returns a random integer in the range [0, `bound`). */
export type RandomBelow = (bound: number) => number;

export type TreeEntry =
  { readonly kind: "directory" } | FileEntry | { readonly kind: "link"; readonly target: ByteString };

class FileEntry {
  readonly kind = "file";
  readonly content: FileBytes;
  readonly mode: number;
  readonly inode: number;
  readonly links: number;
  readonly modified: number;

  constructor({ bytes, mode, id, links, modified }: FileNode) {
    this.content = bytes;
    this.mode = mode;
    this.inode = id;
    this.links = links;
    this.modified = modified;
  }

  /** The whole content as one array, which callers must not modify. */
  get bytes(): Uint8Array {
    return allBytesOf(this.content);
  }
}

type FileChange =
  | { readonly kind: "write"; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: "truncate"; readonly size: number };

export type InodeBase = {
  readonly id: number;
  readonly device: number;
  mode: number;
  /** Modification time in seconds. It has a fractional part only if it was set explicitly. */
  modified: number;
  changed: number;
};
export type FileNode = InodeBase & {
  readonly kind: "file";
  bytes: FileBytes;
  durable: FileBytes;
  durableMode: number;
  log: FileChange[];
  links: number;
  errors: WritebackErrors;
};
export type DirectoryNode = InodeBase & {
  readonly kind: "directory";
  readonly entries: Map<FileName, Inode>;
  /** The durable entries, before any logged directory operation is applied. */
  readonly base: Map<FileName, Inode>;
  parent: DirectoryNode | null;
  removed: boolean;
  /** Incremented whenever an entry changes in this directory or in any descendant. */
  version: number;
};
export type LinkNode = InodeBase & { readonly kind: "link"; readonly target: ByteString; links: number };
export type Inode = FileNode | DirectoryNode | LinkNode;

/** A change to one directory entry. `from` and `to` are its inode before and after, or null if it is absent. */
export type DirectoryEdit = {
  readonly dir: DirectoryNode;
  readonly name: FileName;
  readonly from: Inode | null;
  readonly to: Inode | null;
};
export function applyDirectoryEdit(entries: Map<FileName, Inode>, edit: DirectoryEdit): void {
  if (edit.to === null) entries.delete(edit.name);
  else entries.set(edit.name, edit.to);
}

export function directoriesInEdit(edit: DirectoryEdit): readonly Inode[] {
  return [edit.from, edit.to].filter((node) => node?.kind === "directory") as readonly Inode[];
}

/** Returns true if `dir` is `node` or one of its descendants. */
export function isWithin(dir: DirectoryNode, node: Inode): boolean {
  for (let at: DirectoryNode | null = dir; at !== null; at = at.parent) if (at === node) return true;
  return false;
}

/** Returns the content of the file after applying the first `count` logged changes to its durable content. */
export function contentAfterChanges(node: FileNode, count: number): FileBytes {
  let bytes = node.durable;
  for (let at = 0; at < count; at++) {
    const change = node.log[at] as FileChange;
    bytes =
      change.kind === "truncate"
        ? withSize(bytes, change.size)
        : withWrite(bytes, change.offset, change.bytes);
  }
  return bytes;
}

/**
 * Returns the file as a power cut leaves it. Each page, and each side of a torn page, comes from a random point in the
 * write log.
 */
export function fileAfterPowerCut(node: FileNode, below: RandomBelow): FileNode {
  let { durable, durableMode } = node;
  if (node.log.length > 0) {
    const counts = [0, node.log.length];
    while (counts.length < CRASH_STATES_MAX) counts.push(below(node.log.length + 1));
    const states = counts.map((count) => allBytesOf(contentAfterChanges(node, count)));
    const randomState = (): Uint8Array => states[below(states.length)] as Uint8Array;
    const bytes = new Uint8Array(randomState().length);
    for (let page = 0; page < bytes.length; page += PAGE_BYTES) {
      const end = Math.min(page + PAGE_BYTES, bytes.length);
      const tear = Math.min(end, page + SECTOR_BYTES * below(PAGE_BYTES / SECTOR_BYTES));
      bytes.set(randomState().subarray(page, tear), page);
      bytes.set(randomState().subarray(tear, end), tear);
    }
    durable = fileBytesOf(bytes);
  }
  if (node.mode !== durableMode && below(2) === 0) durableMode = node.mode;
  return asDurableFile(node, durable, durableMode);
}

/** Returns a copy of the file with this content and mode, and no unsynced changes. */
export function asDurableFile(node: FileNode, durable: FileBytes, durableMode: number): FileNode {
  return {
    ...node,
    bytes: durable,
    durable,
    mode: durableMode,
    durableMode,
    log: [],
    errors: NO_WRITEBACK_ERRORS,
  };
}

export function sortedNames(dir: DirectoryNode): readonly FileName[] {
  return Array.from(dir.entries.keys()).toSorted((a, b) => (a < b ? -1 : 1));
}

export function descendants(top: DirectoryNode): readonly { readonly path: string; readonly node: Inode }[] {
  const out: { path: string; node: Inode }[] = [];
  const visit = (dir: DirectoryNode, prefix: string): void => {
    for (const [name, node] of dir.entries) {
      out.push({ path: prefix + name, node });
      if (node.kind === "directory") visit(node, `${prefix}${name}/`);
    }
  };
  visit(top, "");
  return out.toSorted((a, b) => (a.path < b.path ? -1 : 1));
}

export function entryOf(node: Inode): TreeEntry {
  if (node.kind === "directory") return { kind: "directory" };
  if (node.kind === "link") return { kind: "link", target: node.target };
  return new FileEntry(node);
}

/** Increments the version of a directory and of all its ancestors. */
export function bumpDirectoryVersions(dir: DirectoryNode): void {
  for (let at: DirectoryNode | null = dir; at !== null; at = at.parent) at.version += 1;
}

export function statOf(node: Inode): FileStat {
  return {
    kind: node.kind,
    size: node.kind === "file" ? node.bytes.size : node.kind === "link" ? node.target.length : 0,
    mode: node.mode,
    links: node.kind === "directory" ? linksOfDirectory(node) : node.links,
    own: true,
    identity: `${node.device}:${node.id}`,
    modified: Math.floor(node.modified),
    modifiedMs: Math.round(node.modified * 1_000),
    changedMs: node.changed,
    changed: `${node.modified}:${node.changed}`,
    hasHoles: node.kind === "file" && hasHoles(node.bytes),
  };
}

function linksOfDirectory(dir: DirectoryNode): number {
  if (dir.removed) return 0;
  return 2 + Array.from(dir.entries.values()).filter((node) => node.kind === "directory").length;
}

/** Returns a fully durable copy of the visible tree, preserving hard links. */
export function copyTree(top: DirectoryNode): DirectoryNode {
  const files = new Map<Inode, Inode>();
  const copyDirectory = (from: DirectoryNode, parent: DirectoryNode | null): DirectoryNode => {
    const copy: DirectoryNode = { ...from, entries: new Map(), base: new Map(), parent, removed: false };
    for (const [name, node] of from.entries) {
      const copied = node.kind === "directory" ? copyDirectory(node, copy) : copyLeaf(node);
      copy.entries.set(name, copied);
      copy.base.set(name, copied);
    }
    return copy;
  };
  const copyLeaf = (from: FileNode | LinkNode): Inode =>
    getOrCreate(files, from, () =>
      from.kind === "link" ? { ...from } : asDurableFile(from, from.bytes, from.mode),
    );
  return copyDirectory(top, null);
}

/** Returns every file below `top`, once for each hard link, sorted by path. */
export function filesBelow(
  top: DirectoryNode,
): readonly { readonly path: string; readonly file: FileNode }[] {
  return descendants(top).flatMap(({ path, node }) => (node.kind === "file" ? [{ path, file: node }] : []));
}
