/**
 * Lists a directory of the mounted tree, merging the version's entries with local changes, in byte order of the names.
 */
import type { ByteString } from "../../../kernel/text.ts";
import { ErrnoError } from "../../disk/libc.ts";
import { directoryOfEntry, type Node, type Nodes } from "./nodes.ts";

export type Found = { readonly name: ByteString; readonly found: Node | number };

export function list({ mounted: shown }: Nodes, directory: Node | number): readonly Found[] {
  if (typeof directory === "number") return shown.names.list(directoryOfEntry(shown, directory));
  if (directory.kind !== "directory") throw new ErrnoError("ENOTDIR");
  const { base, overrides: own } = directory;
  const names = base < 0 ? [] : shown.names.list(base);
  if (own.size === 0) return names;
  const all: Found[] = [];
  for (const named of names) if (!own.has(named.name)) all.push(named);
  for (const [name, node] of own) if (node !== null) all.push({ name, found: node });
  return all.toSorted((a, b) => (a.name < b.name ? -1 : 1));
}
