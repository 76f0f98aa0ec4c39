/** A mutable tree whose entries come from one or more indexes. It can be edited and then written out as a new index. */
import { assert } from "../../base/assert.ts";
import type { ByteString } from "../../base/text.ts";
import { addDirectory, addFile, addLink, build, createBuilder, type IndexBody } from "../builder.ts";
import { KIND_DIRECTORY } from "../packed.ts";
import { entryOf, hashesOf, kindOf, pathOf } from "../accessors.ts";

export type LeafNode =
  /** A file or link from an index. Unless null, `executable` overrides the entry's executable bit. */
  | {
      readonly kind: "indexed";
      readonly index: IndexBody;
      readonly entry: number;
      readonly executable: boolean | null;
    }
  /**
   * A local file that is not in any index, and whose content is stored elsewhere. It is omitted when the tree is
   * converted to an index.
   */
  | { readonly kind: "local"; readonly number: number; readonly executable: boolean };
export type DirectoryNode = {
  readonly leaves: Map<string, LeafNode>;
  readonly subdirectories: Map<string, DirectoryNode>;
};

export function createDirectoryNode(): DirectoryNode {
  return { leaves: new Map(), subdirectories: new Map() };
}

/**
 * Inserts all entries of an index into a tree, overwriting existing files. A directory must not collide with a file or
 * link.
 */
export function insertIndex(root: DirectoryNode, index: IndexBody): void {
  for (let entry = 0; entry < index.entryCount; entry++) {
    const parts = splitPath(pathOf(index, entry));
    if (kindOf(index, entry) === KIND_DIRECTORY) {
      ensureDirectoryNode(root, parts);
      continue;
    }
    const name = parts.pop();
    assert(name !== undefined, "only the root has an empty path");
    const directory = ensureDirectoryNode(root, parts);
    assert(!directory.subdirectories.has(name), "a file does not replace a directory");
    directory.leaves.set(name, { kind: "indexed", index, entry, executable: null });
  }
}

/** Returns the directory at the given path components, creating it and its parents if necessary. */
export function ensureDirectoryNode(root: DirectoryNode, parts: readonly string[]): DirectoryNode {
  let directory = root;
  for (const part of parts) {
    assert(!directory.leaves.has(part), "a directory does not replace a file");
    const inner = directory.subdirectories.get(part) ?? createDirectoryNode();
    directory.subdirectories.set(part, inner);
    directory = inner;
  }
  return directory;
}

export function splitPath(path: string): string[] {
  return path.split("/").filter((part) => part !== "");
}

/**
 * Writes the tree out as an index, omitting local files. All source indexes must have the same hash algorithm and block
 * size.
 */
export function indexOfTree(root: DirectoryNode, { hashName, blockBytes }: IndexBody): IndexBody {
  const builder = createBuilder(hashName, blockBytes);
  const copies: { readonly hashes: Uint8Array; readonly first: number }[] = [];

  function write(directory: DirectoryNode, path: string): void {
    addDirectory(builder, (path === "" ? "/" : path) as ByteString);
    for (const [name, leaf] of sortedEntries(directory.leaves)) {
      if (leaf.kind === "local") continue;
      assert(
        leaf.index.hashName === hashName && leaf.index.blockBytes === blockBytes,
        "all source indexes have the same hash algorithm and block size",
      );
      const entry = entryOf(leaf.index, leaf.entry);
      const baseName = name as ByteString;
      if (entry.kind === "link") addLink(builder, baseName, entry.target);
      if (entry.kind !== "file") continue;
      const first = addFile(builder, baseName, leaf.executable ?? entry.executable, entry.size);
      copies.push({ hashes: hashesOf(leaf.index, leaf.entry), first });
    }
    for (const [name, inner] of sortedEntries(directory.subdirectories)) write(inner, `${path}/${name}`);
  }
  write(root, "");

  const body = build(builder);
  for (const { hashes, first } of copies) body.hashes.set(hashes, first * 32);
  return body;
}

export function sortedEntries<T>(map: ReadonlyMap<string, T>): readonly (readonly [string, T])[] {
  return [...map].toSorted(([a], [b]) => (a < b ? -1 : 1));
}
