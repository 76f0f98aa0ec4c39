/**
 * Three-way merge of trees: combines the changes that two sides have made to the same base version.
 *
 * Entries are compared one by one, and file contents by their block hashes. A file's content and its executable bit are
 * merged independently, so each side may change one of them without a conflict.
 */
import type { ByteString } from "../text.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
  type IndexBuilder,
} from "./builder.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "./packed.ts";
import { entryOf, findDirectory, hashesOf, kindOf, ownNameOf, pathOf, sameContent, sizeOf } from "./view.ts";

export type Merged =
  | { readonly ok: true; readonly tree: IndexBody }
  /**
   * Paths that the two sides changed differently, including directories that one side removed and the other added to.
   */
  | { readonly ok: false; readonly conflicts: readonly ByteString[] };

/** A tree that we uploaded earlier without getting a response. The other side's changes may be based on it. */
export type SentTree = {
  readonly tree: IndexBody;
  /** True if this tree is known to have been committed on the servers. */
  readonly wasCommitted: boolean;
};

/** A reference to a file or link in an index. */
type Leaf = { readonly index: IndexBody; readonly entry: number };
/** The contents of one tree at a path: a file or link, a directory, or nothing. */
type Spot = Leaf | "directory" | null;
/** The file or link chosen by the merge. If set, `executable` overrides the entry's executable bit. */
type Kept = Leaf & { readonly executable?: boolean };
type Choice = Kept | "directory" | "conflict" | null;
/** A cursor that walks through one tree in index order. `entry` is the next entry to read. */
type Head = {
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
 * hash algorithm and block size.
 *
 * @param sent  the trees that our side has uploaded since `base`, newest first
 */
export function mergeTrees(
  base: IndexBody,
  own: IndexBody,
  theirs: IndexBody,
  sent: readonly SentTree[] = [],
): Merged {
  const builder = createBuilder(base.hashName, base.blockBytes);
  const heads = [base, own, theirs, ...sent.map(({ tree }) => tree)].map(headOf);
  const choose = (spots: readonly Spot[]): Choice => {
    const [, one = null, other = null] = spots;
    return chosen(beforeIn(spots, sent), one, other);
  };
  const conflicts = new Set<ByteString>();
  const written = new Set<string>();
  /** Decisions already made for paths that are a directory in one tree and a file or link in another. */
  const mixed = new Map<ByteString, Choice>();
  for (;;) {
    const key = least(heads.map((head) => head.key));
    if (key === null) break;
    const inside = heads.filter((head) => head.key === key);
    const directory = key.replaceAll("\0", "/") as ByteString;
    const found = heads.map((head): Spot => (head.key === key ? "directory" : null));
    if ((mixed.get(directory) ?? choose(found)) === "directory") {
      const parent = directory.slice(0, Math.max(0, directory.lastIndexOf("/")));
      if (directory !== "" && !written.has(parent)) conflicts.add(parent as ByteString);
      written.add(directory);
      addDirectory(builder, directory === "" ? ("/" as ByteString) : directory);
    }
    for (const head of inside) enter(head);
    for (;;) {
      const name = least(inside.map((head) => head.name));
      if (name === null) break;
      const path = `${directory}/${name}` as ByteString;
      const spots = heads.map((head) => take(head, head.key === key && head.name === name, path));
      const choice = choose(spots);
      if (spots.includes("directory")) mixed.set(path, choice);
      if (choice === "conflict") conflicts.add(path);
      if (choice === null || typeof choice === "string") continue;
      if (!written.has(directory)) conflicts.add(directory);
      write(builder, name, choice);
    }
    for (const head of inside) leave(head);
  }
  return conflicts.size > 0 ? { ok: false, conflicts: [...conflicts] } : { ok: true, tree: build(builder) };
}

function least<T extends string>(words: readonly (T | null)[]): T | null {
  let first: T | null = null;
  for (const word of words) if (word !== null && (first === null || word < first)) first = word;
  return first;
}

function headOf(index: IndexBody): Head {
  return { index, key: "", entry: 0, name: null };
}

/** Advances the cursor from a directory to its first file or link. */
function enter(head: Head): void {
  head.entry += 1;
  head.name = nameAt(head);
}

function nameAt({ index, entry }: Head): ByteString | null {
  return entry < index.entryCount && kindOf(index, entry) !== KIND_DIRECTORY ? ownNameOf(index, entry) : null;
}

/** Advances the cursor from the end of a directory to the next directory. */
function leave(head: Head): void {
  const { index, entry } = head;
  head.key = entry < index.entryCount ? pathOf(index, entry).replaceAll("/", "\0") : null;
}

/**
 * Consumes and returns the cursor's file or link if `isAt`. Otherwise the tree has either a directory or nothing at
 * `path`.
 */
function take(head: Head, isAt: boolean, path: ByteString): Spot {
  const { index, entry } = head;
  if (!isAt) return findDirectory(index, path) < 0 ? null : "directory";
  head.entry += 1;
  head.name = nameAt(head);
  return { index, entry };
}

function write(builder: IndexBuilder, name: ByteString, { index, entry, executable }: Kept): void {
  const target = kindOf(index, entry) === KIND_LINK ? targetOf({ index, entry }) : null;
  if (target !== null) return addLink(builder, name, target);
  const isProgram = executable ?? kindOf(index, entry) === KIND_EXECUTABLE;
  const first = addFile(builder, name, isProgram, sizeOf(index, entry));
  builder.hashes.set(hashesOf(index, entry), first * 32);
}

/**
 * Returns the common ancestor at a path. This is the entry of a newer sent tree if it equals theirs, otherwise that of
 * the last sent tree known to be committed, and otherwise that of the base version.
 */
function beforeIn(spots: readonly Spot[], sent: readonly SentTree[]): Spot {
  const [base = null, , theirs = null, ...trees] = spots;
  const last = sent.findIndex(({ wasCommitted: wasThere }) => wasThere);
  const later = last < 0 ? trees : trees.slice(0, last);
  const same = later.find((spot) => isSame(spot, theirs));
  if (same !== undefined) return same;
  return last < 0 ? base : (trees[last] ?? null);
}

/** Merges one path: takes the side that changed, or combines a content change with a change of the executable bit. */
function chosen(before: Spot, own: Spot, theirs: Spot): Choice {
  if (isSame(own, theirs) || isSame(before, theirs)) return own;
  if (isSame(before, own)) return theirs;
  if (!isFile(before) || !isFile(own) || !isFile(theirs)) return "conflict";
  const ownContent = !hasContentOf(before, own);
  if (ownContent && !hasContentOf(before, theirs) && !hasContentOf(own, theirs)) return "conflict";
  const isSwitched =
    isExecutable(own) !== isExecutable(before) || isExecutable(theirs) !== isExecutable(before);
  return { ...(ownContent ? own : theirs), executable: isExecutable(before) !== isSwitched };
}

function isSame(a: Spot, b: Spot): boolean {
  if (a === null || b === null || a === "directory" || b === "directory") return a === b;
  const kind = kindOf(a.index, a.entry);
  if (kind !== kindOf(b.index, b.entry)) return false;
  return kind === KIND_LINK ? targetOf(a) === targetOf(b) : hasContentOf(a, b);
}

function targetOf({ index, entry }: Leaf): ByteString | null {
  const found = entryOf(index, entry);
  return found.kind === "link" ? found.target : null;
}

function isFile(spot: Spot): spot is Leaf {
  return spot !== null && spot !== "directory" && kindOf(spot.index, spot.entry) !== KIND_LINK;
}

function hasContentOf(a: Leaf, b: Leaf): boolean {
  return sameContent(a.index, a.entry, b.index, b.entry);
}

function isExecutable({ index, entry }: Leaf): boolean {
  return kindOf(index, entry) === KIND_EXECUTABLE;
}
