/**
 * Applies a sequence of edits (put, remove, rename and so on) to a tree of which we only have the index.
 *
 * Edits are applied in order, and the first invalid one fails the whole sequence. The content of files that are put is
 * stored elsewhere, so the resulting index omits them and the caller overlays them afterwards.
 */
import { unreachable } from "../assert.ts";
import { type Result, accepted, refused } from "../result.ts";
import type { ByteString } from "../text.ts";
import type { IndexBody } from "./builder.ts";
import { DEPTH_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX } from "./limits.ts";
import { overlaid } from "./overlay.ts";
import { KIND_EXECUTABLE, KIND_LINK } from "./packed.ts";
import { type Named, splitTree } from "./part.ts";
import { chainedRuns, type Run } from "./runs.ts";
import {
  type Folder,
  indexOfTree,
  type Leaf,
  makeFolder,
  newFolder,
  partsOf,
  putIndex,
  sorted,
} from "./tree.ts";
import { kindOf } from "./view.ts";

export type Edit =
  /** Adds a local file or link. Overwriting a file preserves its executable bit, as `put-file` does. */
  | { readonly kind: "put"; readonly path: ByteString; readonly executable: boolean }
  | { readonly kind: "make_directory"; readonly path: ByteString }
  /** Removes an entry and, if it is a directory, everything in it. */
  | { readonly kind: "remove"; readonly path: ByteString }
  | { readonly kind: "rename" | "copy"; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: "set_exec"; readonly path: ByteString; readonly executable: boolean };

export type EditRefusal =
  | "no_such_entry"
  | "already_there" // the destination of a rename or copy already exists
  | "is_a_directory"
  | "is_a_link"
  | "not_a_directory" // a parent component of the path is a file or a link
  | "into_itself"
  | "is_the_root"
  | "path_too_long";

export type Edited = {
  readonly base: IndexBody;
  /** Ranges of entries that were copied unchanged from the original index. */
  readonly runs: readonly Run[];
  /** The final path of each file that was put, with the position of its edit in the input list. */
  readonly puts: readonly {
    readonly edit: number;
    readonly path: ByteString;
    readonly executable: boolean;
  }[];
};

/** Applies `edits` in order. On failure, the error's detail is the position of the offending edit. */
export function applyEdits(index: IndexBody, edits: readonly Edit[]): Result<Edited, EditRefusal> {
  const top = newFolder();
  const { part, rest } = splitTree(index, edits.flatMap(namedBy));
  putIndex(top, part);
  for (const [number, edit] of edits.entries()) {
    const wrong = apply(top, edit, number);
    if (wrong !== null) return refused(wrong, String(number));
  }
  const puts: Edited["puts"][number][] = [];
  collect(top, "", puts);
  if (isTooLong(top, "")) return refused("path_too_long", String(edits.length - 1));
  const { tree, runs } = overlaid(rest.tree, indexOfTree(top, index));
  return accepted({ base: tree, runs: chainedRuns(rest.runs, runs), puts });
}

function namedBy(edit: Edit): readonly Named[] {
  if ("path" in edit) return [{ path: edit.path, isRecursive: edit.kind === "remove" }];
  return [
    { path: edit.from, isRecursive: true },
    { path: edit.to, isRecursive: false },
  ];
}

function apply(top: Folder, edit: Edit, number: number): EditRefusal | null {
  switch (edit.kind) {
    case "put":
      return put(top, partsOf(edit.path), { kind: "local", number, executable: edit.executable });
    case "make_directory":
      return makeDirectory(top, partsOf(edit.path));
    case "remove": {
      const found = find(top, partsOf(edit.path));
      if (typeof found === "string") return found;
      found.parent.leaves.delete(found.name);
      found.parent.subdirectories.delete(found.name);
      return null;
    }
    case "rename":
    case "copy":
      return move(top, partsOf(edit.from), partsOf(edit.to), edit.kind === "copy");
    case "set_exec": {
      const found = find(top, partsOf(edit.path));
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

type Found = { readonly parent: Folder; readonly name: string; readonly leaf: Leaf | null };

function find(top: Folder, parts: readonly string[]): Found | EditRefusal {
  const name = parts.at(-1);
  if (name === undefined) return "is_the_root";
  let parent = top;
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
function place(top: Folder, parts: readonly string[]): { parent: Folder; name: string } | EditRefusal {
  const name = parts.at(-1);
  if (name === undefined) return "is_the_root";
  return meetsLeaf(top, parts.slice(0, -1))
    ? "not_a_directory"
    : { parent: makeFolder(top, parts.slice(0, -1)), name };
}

function meetsLeaf(top: Folder, parts: readonly string[]): boolean {
  let folder: Folder | undefined = top;
  for (const part of parts) {
    if (folder?.leaves.has(part) === true) return true;
    folder = folder?.subdirectories.get(part);
  }
  return false;
}

function put(
  top: Folder,
  parts: readonly string[],
  leaf: Extract<Leaf, { kind: "local" }>,
): EditRefusal | null {
  const there = find(top, parts);
  if (typeof there !== "string") {
    const { leaf: before } = there;
    if (before === null) return "is_a_directory";
    if (before.kind === "indexed" && kindOf(before.index, before.entry) === KIND_LINK) return "is_a_link";
    there.parent.leaves.set(there.name, { ...leaf, executable: isExecutable(before) });
    return null;
  }
  if (there !== "no_such_entry") return there;
  const where = place(top, parts);
  if (typeof where === "string") return where;
  where.parent.leaves.set(where.name, leaf);
  return null;
}

function isExecutable(leaf: Leaf): boolean {
  return leaf.executable ?? kindOf(leaf.index, leaf.entry) === KIND_EXECUTABLE;
}

function makeDirectory(top: Folder, parts: readonly string[]): EditRefusal | null {
  if (meetsLeaf(top, parts)) return "not_a_directory";
  makeFolder(top, parts);
  return null;
}

function move(
  top: Folder,
  from: readonly string[],
  to: readonly string[],
  isCopy: boolean,
): EditRefusal | null {
  const found = find(top, from);
  if (typeof found === "string") return found;
  if (from.every((part, at) => part === to[at]))
    return from.length === to.length ? "already_there" : "into_itself";
  const there = find(top, to);
  if (typeof there !== "string") return "already_there";
  if (there !== "no_such_entry") return there;
  const folder = found.parent.subdirectories.get(found.name);
  if (!isCopy) {
    found.parent.leaves.delete(found.name);
    found.parent.subdirectories.delete(found.name);
  }
  const where = place(top, to);
  if (typeof where === "string") return where;
  if (found.leaf !== null) where.parent.leaves.set(where.name, found.leaf);
  else if (folder !== undefined) where.parent.subdirectories.set(where.name, isCopy ? copyOf(folder) : folder);
  return null;
}

function copyOf(folder: Folder): Folder {
  const folders = new Map([...folder.subdirectories].map(([name, inner]) => [name, copyOf(inner)] as const));
  return { leaves: new Map(folder.leaves), subdirectories: folders };
}

function collect(folder: Folder, path: string, puts: Edited["puts"][number][]): void {
  for (const [name, leaf] of sorted(folder.leaves))
    if (leaf.kind === "local") {
      const { number: edit, executable } = leaf;
      puts.push({ edit, path: `${path}/${name}` as ByteString, executable });
    }
  for (const [name, inner] of sorted(folder.subdirectories)) collect(inner, `${path}/${name}`, puts);
}

/** Returns true if a path exceeds the limits of an index, which can happen after a directory is renamed. */
function isTooLong(folder: Folder, path: string, depth = 0): boolean {
  if (depth > DEPTH_MAX) return true;
  for (const name of [...folder.leaves.keys(), ...folder.subdirectories.keys()])
    if (name.length > NAME_BYTES_MAX || path.length + 1 + name.length > PATH_BYTES_MAX) return true;
  for (const [name, inner] of folder.subdirectories) if (isTooLong(inner, `${path}/${name}`, depth + 1)) return true;
  return false;
}
