/** A view of a tree for the checks that look at the name and size of every entry. */
import { basename } from "node:path/posix";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { pathOf, sizeOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../../kernel/core/index/packed.ts";

/** A file or directory, by its path within the source. `size` is null for a directory. */
export type SourceEntry = { readonly path: ByteString; readonly size: number | null };

/** The entries of a source by number, so that a path is built only for a file that is read. Only files have a size above 0. */
export type EntryTable = {
  readonly count: number;
  readonly sizeAt: (at: number) => number;
  readonly nameAt: (at: number) => string;
  readonly pathAt: (at: number) => ByteString;
};

export function tableOfTree(tree: IndexBody): EntryTable {
  const { names: bytes, nameStarts } = tree;
  const names = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  return {
    count: tree.entryCount,
    sizeAt: (at) => (tree.kinds[at] === KIND_LINK ? 0 : sizeOf(tree, at)),
    nameAt: (at) =>
      tree.kinds[at] === KIND_DIRECTORY
        ? basename(pathOf(tree, at))
        : names.slice(nameStarts[at], nameStarts[at + 1]),
    pathAt: (at) => pathOf(tree, at),
  };
}

export function tableOfEntries(entries: readonly SourceEntry[]): EntryTable {
  const pathAt = (at: number): ByteString => entries[at]?.path ?? ("" as ByteString);
  return {
    count: entries.length,
    sizeAt: (at) => entries[at]?.size ?? 0,
    nameAt: (at) => pathAt(at).slice(pathAt(at).lastIndexOf("/") + 1),
    pathAt,
  };
}
