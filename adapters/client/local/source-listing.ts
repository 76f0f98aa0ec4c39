/** The included entries of a scanned source, in the form that the warnings about patterns and links examine. */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { directoryPathOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../../kernel/core/index/packed.ts";
import { lookupIn, type TreeLookup } from "../../../kernel/storage/source/link-resolution.ts";

/** `directory` is the entry's parent within the source, with a slash at both ends. */
export type ListedEntry = {
  readonly directory: ByteString;
  readonly name: string;
  readonly isDirectory: boolean;
};

export type SourceListing = {
  /** Lists every entry. Most scans never need this, so it is computed on demand. */
  readonly entries: () => readonly ListedEntry[];
  /** The paths of the symbolic links. */
  readonly links: readonly ByteString[];
  readonly lookup: TreeLookup;
};

/** Splits a path that starts with a slash. A slash at its end marks a directory. */
export function listedEntryOf(path: string): ListedEntry {
  const isDirectory = path.endsWith("/");
  const end = isDirectory ? path.length - 1 : path.length;
  const start = path.lastIndexOf("/", end - 1) + 1;
  return { directory: path.slice(0, start) as ByteString, name: path.slice(start, end), isDirectory };
}

export function listingOf(tree: IndexBody): SourceListing {
  const kinds = tree.kinds.subarray(0, tree.entryCount);
  const links: ByteString[] = [];
  for (let at = kinds.indexOf(KIND_LINK); at >= 0; at = kinds.indexOf(KIND_LINK, at + 1))
    links.push(pathOf(tree, at));
  let entries: readonly ListedEntry[] | undefined;
  return { entries: () => (entries ??= listEntries(tree)), links, lookup: lookupIn(tree) };
}

function listEntries(tree: IndexBody): readonly ListedEntry[] {
  const { names: bytes, nameStarts, kinds, directoryOf } = tree;
  const names = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  const entries: ListedEntry[] = [];
  let directory = "/" as ByteString;
  // The files and links of a directory follow its own entry.
  for (let at = 1; at < tree.entryCount; at++) {
    if (kinds[at] === KIND_DIRECTORY) {
      directory = `${directoryPathOf(tree, directoryOf[at] ?? 0)}/` as ByteString;
      entries.push(listedEntryOf(directory));
    } else
      entries.push({ directory, name: names.slice(nameStarts[at], nameStarts[at + 1]), isDirectory: false });
  }
  return entries;
}
