/**
 * Lists a directory of the mounted tree, merging the version's entries with local changes, in byte order of the names.
 */
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { ErrnoError } from "../../process/libc.ts";
import { directoryOfEntry, type TreeNode, type NodeTable } from "./nodes.ts";

export type TreeChild = { readonly name: ByteString; readonly found: TreeNode | number };

export function listChildren({ mounted }: NodeTable, directory: TreeNode | number): readonly TreeChild[] {
  if (typeof directory === "number") return mounted.names.list(directoryOfEntry(mounted, directory));
  if (directory.kind !== "directory") throw new ErrnoError("ENOTDIR");
  const { base, overrides } = directory;
  const names = base < 0 ? [] : mounted.names.list(base);
  if (overrides.size === 0) return names;
  const all: TreeChild[] = [];
  for (const child of names) if (!overrides.has(child.name)) all.push(child);
  for (const [name, node] of overrides) if (node !== null) all.push({ name, found: node });
  return all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}
