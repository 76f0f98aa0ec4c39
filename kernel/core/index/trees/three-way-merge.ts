/**
 * Three-way merge of trees: combines the changes that two sides have made to the same base version.
 *
 * Entries are compared one by one, and file contents by their block hashes. A file's content and its executable bit are
 * merged independently, so each side may change one of them without a conflict.
 */
import type { ByteString } from "../../base/text.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
  type IndexBuilder,
} from "../builder.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "../packed.ts";
import {
  entryOf,
  findDirectory,
  hashesOf,
  kindOf,
  baseNameOf,
  pathOf,
  sameContent,
  sizeOf,
} from "../accessors.ts";
import { commonBlockBytes } from "../block-size.ts";
import { assert } from "../../base/assert.ts";

export type MergeResult =
  | { readonly ok: true; readonly tree: IndexBody }
  /**
   * Paths that the two sides changed differently, including directories that one side removed and the other added to.
   */
  | { readonly ok: false; readonly conflicts: readonly ByteString[] };

/**
 * A tree that we uploaded earlier without getting a response. The upload may have succeeded, so the tree that we are
 * merging with may be based on it.
 */
export type SentTree = {
  readonly tree: IndexBody;
  /** True if this tree is known to have been committed on the servers. */
  readonly wasCommitted: boolean;
};

/** A reference to a file or link in an index. */
type LeafRef = { readonly index: IndexBody; readonly entry: number };
/** The contents of one tree at a path: a file or link, a directory, or nothing. */
type PathContent = LeafRef | "directory" | null;
/** The file or link chosen by the merge. If set, `executable` overrides the entry's executable bit. */
type ChosenLeaf = LeafRef & { readonly executable?: boolean };
type MergeDecision = ChosenLeaf | "directory" | "conflict" | null;
/** A cursor that walks through one tree in index order. `entry` is the next entry to read. */
type TreeCursor = {
  readonly index: IndexBody;
  /**
   * Sort key of the current directory: its path with slashes replaced by NUL, so that they sort first. Null at the end.
   */
  key: string | null;
  entry: number;
  /** Base name of the current file or link, or null if the directory has no more. */
  name: ByteString | null;
};

/**
 * Merges `own` and `theirs` against `base`. The merge is symmetric unless `sent` is given. All trees must have the same
 * hash algorithm, and the two sides a common block size.
 *
 * @param sent  the trees that our side has uploaded since `base`, newest first
 */
export function mergeTrees(
  base: IndexBody,
  own: IndexBody,
  theirs: IndexBody,
  sent: readonly SentTree[] = [],
): MergeResult {
  const blockBytes = commonBlockBytes(theirs, own);
  assert(blockBytes !== null, "the hashes of both sides can be combined");
  const builder = createBuilder(base.hashName, blockBytes);
  const cursors = [base, own, theirs, ...sent.map(({ tree }) => tree)].map(createCursor);
  const choose = (contents: readonly PathContent[]): MergeDecision => {
    const [, one = null, other = null] = contents;
    return mergePath(commonAncestorOf(contents, sent), one, other);
  };
  const conflicts = new Set<ByteString>();
  const written = new Set<string>();
  /** Decisions already made for paths that are a directory in one tree and a file or link in another. */
  const mixed = new Map<ByteString, MergeDecision>();
  for (;;) {
    const key = minOf(cursors.map((cursor) => cursor.key));
    if (key === null) break;
    const inside = cursors.filter((cursor) => cursor.key === key);
    const directory = key.replaceAll("\0", "/") as ByteString;
    const found = cursors.map((cursor): PathContent => (cursor.key === key ? "directory" : null));
    if ((mixed.get(directory) ?? choose(found)) === "directory") {
      const parent = directory.slice(0, Math.max(0, directory.lastIndexOf("/")));
      if (directory !== "" && !written.has(parent)) conflicts.add(parent as ByteString);
      written.add(directory);
      addDirectory(builder, directory === "" ? ("/" as ByteString) : directory);
    }
    for (const cursor of inside) enterDirectory(cursor);
    for (;;) {
      const name = minOf(inside.map((cursor) => cursor.name));
      if (name === null) break;
      const path = `${directory}/${name}` as ByteString;
      const contents = cursors.map((cursor) =>
        take(cursor, cursor.key === key && cursor.name === name, path),
      );
      const choice = choose(contents);
      if (contents.includes("directory")) mixed.set(path, choice);
      if (choice === "conflict") conflicts.add(path);
      if (choice === null || typeof choice === "string") continue;
      if (!written.has(directory)) conflicts.add(directory);
      write(builder, name, choice);
    }
    for (const cursor of inside) leaveDirectory(cursor);
  }
  return conflicts.size > 0 ? { ok: false, conflicts: [...conflicts] } : { ok: true, tree: build(builder) };
}

function minOf<T extends string>(keys: readonly (T | null)[]): T | null {
  let first: T | null = null;
  for (const key of keys) if (key !== null && (first === null || key < first)) first = key;
  return first;
}

function createCursor(index: IndexBody): TreeCursor {
  return { index, key: "", entry: 0, name: null };
}

/** Advances the cursor from a directory to its first file or link. */
function enterDirectory(cursor: TreeCursor): void {
  cursor.entry += 1;
  cursor.name = nameAt(cursor);
}

function nameAt({ index, entry }: TreeCursor): ByteString | null {
  return entry < index.entryCount && kindOf(index, entry) !== KIND_DIRECTORY
    ? baseNameOf(index, entry)
    : null;
}

/** Advances the cursor from the end of a directory to the next directory. */
function leaveDirectory(cursor: TreeCursor): void {
  const { index, entry } = cursor;
  cursor.key = entry < index.entryCount ? pathOf(index, entry).replaceAll("/", "\0") : null;
}

/**
 * Consumes and returns the cursor's file or link if `isAt`. Otherwise the tree has either a directory or nothing at
 * `path`.
 */
function take(cursor: TreeCursor, isAt: boolean, path: ByteString): PathContent {
  const { index, entry } = cursor;
  if (!isAt) return findDirectory(index, path) < 0 ? null : "directory";
  cursor.entry += 1;
  cursor.name = nameAt(cursor);
  return { index, entry };
}

function write(builder: IndexBuilder, name: ByteString, { index, entry, executable }: ChosenLeaf): void {
  const target = kindOf(index, entry) === KIND_LINK ? targetOf({ index, entry }) : null;
  if (target !== null) return addLink(builder, name, target);
  const isExecutableFile = executable ?? kindOf(index, entry) === KIND_EXECUTABLE;
  const first = addFile(builder, name, isExecutableFile, sizeOf(index, entry));
  builder.hashes.set(hashesOf(index, entry), first * 32);
}

/**
 * Returns the common ancestor at a path. This is the entry of a newer sent tree if it equals theirs, otherwise that of
 * the last sent tree known to be committed, and otherwise that of the base version.
 */
function commonAncestorOf(contents: readonly PathContent[], sent: readonly SentTree[]): PathContent {
  const [base = null, , theirs = null, ...trees] = contents;
  const last = sent.findIndex(({ wasCommitted }) => wasCommitted);
  const later = last < 0 ? trees : trees.slice(0, last);
  const same = later.find((content) => isSame(content, theirs));
  if (same !== undefined) return same;
  return last < 0 ? base : (trees[last] ?? null);
}

/**
 * Decides the merged content of one path. If only one side changed it, that side wins. If one side changed the content
 * and the other the executable bit, both changes apply.
 */
function mergePath(before: PathContent, own: PathContent, theirs: PathContent): MergeDecision {
  if (isSame(own, theirs) || isSame(before, theirs)) return own;
  if (isSame(before, own)) return theirs;
  if (!isFile(before) || !isFile(own) || !isFile(theirs)) return "conflict";
  const isOwnContentChanged = !hasContentOf(before, own);
  if (isOwnContentChanged && !hasContentOf(before, theirs) && !hasContentOf(own, theirs)) return "conflict";
  const isModeChanged =
    isExecutable(own) !== isExecutable(before) || isExecutable(theirs) !== isExecutable(before);
  return { ...(isOwnContentChanged ? own : theirs), executable: isExecutable(before) !== isModeChanged };
}

function isSame(a: PathContent, b: PathContent): boolean {
  if (a === null || b === null || a === "directory" || b === "directory") return a === b;
  const kind = kindOf(a.index, a.entry);
  if (kind !== kindOf(b.index, b.entry)) return false;
  return kind === KIND_LINK ? targetOf(a) === targetOf(b) : hasContentOf(a, b);
}

function targetOf({ index, entry }: LeafRef): ByteString | null {
  const found = entryOf(index, entry);
  return found.kind === "link" ? found.target : null;
}

function isFile(content: PathContent): content is LeafRef {
  return content !== null && content !== "directory" && kindOf(content.index, content.entry) !== KIND_LINK;
}

function hasContentOf(a: LeafRef, b: LeafRef): boolean {
  return sameContent(a.index, a.entry, b.index, b.entry);
}

function isExecutable({ index, entry }: LeafRef): boolean {
  return kindOf(index, entry) === KIND_EXECUTABLE;
}
