/**
 * Applies a sequence of edits (put, remove, rename and so on) to a tree of which we only have the index.
 *
 * Edits are applied in order, and the first invalid one fails the whole sequence. The content of files that are put is
 * stored elsewhere, so the resulting index omits them and the caller overlays them afterwards.
 */
import { unreachable } from "../../base/assert.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import type { ByteString } from "../../base/text.ts";
import type { IndexBody } from "../builder.ts";
import { DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX } from "../limits.ts";
import { overlayWithRanges } from "./overlay.ts";
import { KIND_EXECUTABLE, KIND_LINK } from "../packed.ts";
import { type TouchedPath, splitTree } from "./split.ts";
import { composeRanges, type CommonRange } from "./common-ranges.ts";
import {
  type DirectoryNode,
  indexOfTree,
  type LeafNode,
  ensureDirectoryNode,
  createDirectoryNode,
  splitPath,
  insertIndex,
  sortedEntries,
} from "./mutable-tree.ts";
import { kindOf } from "../accessors.ts";

export type TreeEdit =
  /** Adds a local file or link. Overwriting a file preserves its executable bit, as `put-file` does. */
  | { readonly kind: "put"; readonly path: ByteString; readonly executable: boolean }
  | { readonly kind: "make_directory"; readonly path: ByteString }
  /** Removes an entry and, if it is a directory, everything in it. */
  | { readonly kind: "remove"; readonly path: ByteString }
  | { readonly kind: "rename" | "copy"; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: "set_exec"; readonly path: ByteString; readonly executable: boolean };

export type EditError =
  | "no_such_entry"
  | "already_there" // the destination of a rename or copy already exists
  | "is_a_directory"
  | "is_a_link"
  | "not_a_directory" // a parent component of the path is a file or a link
  | "into_itself"
  | "is_the_root"
  | "path_too_long";

export type EditResult = {
  readonly base: IndexBody;
  /** Ranges of entries that were copied unchanged from the original index. */
  readonly runs: readonly CommonRange[];
  /** For each file added by a `put` edit: its path after all edits, and the position of that edit in the input list. */
  readonly puts: readonly {
    readonly edit: number;
    readonly path: ByteString;
    readonly executable: boolean;
  }[];
};

/** Applies `edits` in order. On failure, the error's detail is the position of the offending edit. */
export function applyEdits(index: IndexBody, edits: readonly TreeEdit[]): Result<EditResult, EditError> {
  const root = createDirectoryNode();
  const { part, rest } = splitTree(index, edits.flatMap(pathsTouchedBy));
  insertIndex(root, part);
  for (const [number, edit] of edits.entries()) {
    const error = apply(root, edit, number);
    if (error !== null) return errorResult(error, String(number));
  }
  const puts: EditResult["puts"][number][] = [];
  collectPuts(root, "", puts);
  if (isTooLong(root, "")) return errorResult("path_too_long", String(edits.length - 1));
  const { tree, runs } = overlayWithRanges(rest.tree, indexOfTree(root, index));
  return okResult({ base: tree, runs: composeRanges(rest.runs, runs), puts });
}

function pathsTouchedBy(edit: TreeEdit): readonly TouchedPath[] {
  if ("path" in edit) return [{ path: edit.path, isRecursive: edit.kind === "remove" }];
  return [
    { path: edit.from, isRecursive: true },
    { path: edit.to, isRecursive: false },
  ];
}

function apply(root: DirectoryNode, edit: TreeEdit, number: number): EditError | null {
  switch (edit.kind) {
    case "put":
      return put(root, splitPath(edit.path), { kind: "local", number, executable: edit.executable });
    case "make_directory":
      return makeDirectory(root, splitPath(edit.path));
    case "remove": {
      const found = find(root, splitPath(edit.path));
      if (typeof found === "string") return found;
      found.parent.leaves.delete(found.name);
      found.parent.subdirectories.delete(found.name);
      return null;
    }
    case "rename":
    case "copy":
      return move(root, splitPath(edit.from), splitPath(edit.to), edit.kind === "copy");
    case "set_exec": {
      const found = find(root, splitPath(edit.path));
      if (typeof found === "string") return found;
      if (found.leaf === null) return "is_a_directory";
      if (found.leaf.kind === "indexed" && kindOf(found.leaf.index, found.leaf.entry) === KIND_LINK)
        return "is_a_link";
      found.parent.leaves.set(found.name, { ...found.leaf, executable: edit.executable });
      return null;
    }
    default:
      return unreachable(edit);
  }
}

type EntryLookup = { readonly parent: DirectoryNode; readonly name: string; readonly leaf: LeafNode | null };

function find(root: DirectoryNode, parts: readonly string[]): EntryLookup | EditError {
  const name = parts.at(-1);
  if (name === undefined) return "is_the_root";
  let parent = root;
  for (const part of parts.slice(0, -1)) {
    if (parent.leaves.has(part)) return "not_a_directory";
    const inner = parent.subdirectories.get(part);
    if (inner === undefined) return "no_such_entry";
    parent = inner;
  }
  const leaf = parent.leaves.get(name) ?? null;
  return leaf === null && !parent.subdirectories.has(name) ? "no_such_entry" : { parent, name, leaf };
}

/** Creates the parent directories of a path if necessary, and returns the parent and the last path component. */
function ensureParent(
  root: DirectoryNode,
  parts: readonly string[],
): { parent: DirectoryNode; name: string } | EditError {
  const name = parts.at(-1);
  if (name === undefined) return "is_the_root";
  return crossesLeaf(root, parts.slice(0, -1))
    ? "not_a_directory"
    : { parent: ensureDirectoryNode(root, parts.slice(0, -1)), name };
}

function crossesLeaf(root: DirectoryNode, parts: readonly string[]): boolean {
  let directory: DirectoryNode | undefined = root;
  for (const part of parts) {
    if (directory?.leaves.has(part) === true) return true;
    directory = directory?.subdirectories.get(part);
  }
  return false;
}

function put(
  root: DirectoryNode,
  parts: readonly string[],
  leaf: Extract<LeafNode, { kind: "local" }>,
): EditError | null {
  const existing = find(root, parts);
  if (typeof existing !== "string") {
    const { leaf: before } = existing;
    if (before === null) return "is_a_directory";
    if (before.kind === "indexed" && kindOf(before.index, before.entry) === KIND_LINK) return "is_a_link";
    existing.parent.leaves.set(existing.name, { ...leaf, executable: isExecutable(before) });
    return null;
  }
  if (existing !== "no_such_entry") return existing;
  const destination = ensureParent(root, parts);
  if (typeof destination === "string") return destination;
  destination.parent.leaves.set(destination.name, leaf);
  return null;
}

function isExecutable(leaf: LeafNode): boolean {
  return leaf.executable ?? kindOf(leaf.index, leaf.entry) === KIND_EXECUTABLE;
}

function makeDirectory(root: DirectoryNode, parts: readonly string[]): EditError | null {
  if (crossesLeaf(root, parts)) return "not_a_directory";
  ensureDirectoryNode(root, parts);
  return null;
}

function move(
  root: DirectoryNode,
  from: readonly string[],
  to: readonly string[],
  isCopy: boolean,
): EditError | null {
  const found = find(root, from);
  if (typeof found === "string") return found;
  if (from.every((part, at) => part === to[at]))
    return from.length === to.length ? "already_there" : "into_itself";
  const existing = find(root, to);
  if (typeof existing !== "string") return "already_there";
  if (existing !== "no_such_entry") return existing;
  const directory = found.parent.subdirectories.get(found.name);
  if (!isCopy) {
    found.parent.leaves.delete(found.name);
    found.parent.subdirectories.delete(found.name);
  }
  const destination = ensureParent(root, to);
  if (typeof destination === "string") return destination;
  if (found.leaf !== null) destination.parent.leaves.set(destination.name, found.leaf);
  else if (directory !== undefined)
    destination.parent.subdirectories.set(destination.name, isCopy ? copyDirectory(directory) : directory);
  return null;
}

function copyDirectory(directory: DirectoryNode): DirectoryNode {
  const subdirectories = new Map(
    [...directory.subdirectories].map(([name, inner]) => [name, copyDirectory(inner)] as const),
  );
  return { leaves: new Map(directory.leaves), subdirectories };
}

function collectPuts(directory: DirectoryNode, path: string, puts: EditResult["puts"][number][]): void {
  for (const [name, leaf] of sortedEntries(directory.leaves))
    if (leaf.kind === "local") {
      const { number: edit, executable } = leaf;
      puts.push({ edit, path: `${path}/${name}` as ByteString, executable });
    }
  for (const [name, inner] of sortedEntries(directory.subdirectories))
    collectPuts(inner, `${path}/${name}`, puts);
}

/** Returns true if a path exceeds the limits of an index, which can happen after a directory is renamed. */
function isTooLong(directory: DirectoryNode, path: string, depth = 0): boolean {
  if (depth > DEPTH_MAX) return true;
  for (const name of [...directory.leaves.keys(), ...directory.subdirectories.keys()])
    if (name.length > NAME_BYTES_MAX || path.length + 1 + name.length > PATH_BYTES_MAX) return true;
  for (const [name, inner] of directory.subdirectories)
    if (isTooLong(inner, `${path}/${name}`, depth + 1)) return true;
  return false;
}
