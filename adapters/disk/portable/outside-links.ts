/**
 * Presents a source as if each relative link that leaves it were a copy of its target, for `--copy-outside-links`.
 *
 * Nothing is copied: the portable file system reads the target wherever a routine names the link. The scan, its cache and
 * the exclusions therefore see an ordinary tree. A copied directory is treated like the source, so its links stay links
 * unless they leave that directory.
 */
import * as fs from "node:fs";
import { isAbsolute } from "node:path";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { resolveLink, type TreeEntry } from "../../../kernel/storage/source/link-resolution.ts";
import { ErrnoError, osErrorName } from "../../process/io/os-error.ts";
import { pathWithin } from "../../process/io/path-within.ts";
import { readLink } from "./entry-calls.ts";
import { childPath, fsPath } from "./local-paths.ts";

/** An entry by its `name` in the source. `path` is its real path, which lies elsewhere for a copied link. */
export type SourceNode = {
  readonly parent: SourceNode | null;
  readonly name: ByteString;
  readonly path: ByteString;
};

const NO_TARGET_ERRORS: readonly unknown[] = ["ENOENT", "ENOTDIR", "ELOOP"];
/** Matches a target that climbs only before it descends. */
const NORMALISED_TARGET = /^(?:\.{0,2}\/)*(?:\.\.$|(?!(?:.*\/)?\.\.(?:\/|$)))/s;

/** Returns the path from which to read an entry. A link without a target stays a link, and the scan warns about it. */
export function followOutsideLink(directory: SourceNode, name: string): ByteString {
  const path = childPath(directory.path, name);
  const entry = entryAt(path);
  if (entry?.kind !== "link" || isAbsolute(entry.target) || !leavesTree(directory, name, entry.target))
    return path;
  try {
    return fs.realpathSync.native(fsPath(path), "latin1") as ByteString;
  } catch (error) {
    if (NO_TARGET_ERRORS.includes(osErrorName(error))) return path;
    throw error;
  }
}

/**
 * Fails if a directory contains one through which it was reached, because its copy would be endless. Call it only when the
 * directory is opened, so that the user can exclude the link.
 */
export function checkNoCycle(parent: SourceNode, path: ByteString): void {
  for (let node: SourceNode | null = parent; node !== null; node = node.parent)
    if (pathWithin(path, node.path) !== null) throw new ErrnoError("EMLINK");
}

/** Returns true if a link leaves the innermost copied directory, or else the source. */
function leavesTree(directory: SourceNode, name: string, target: string): boolean {
  let [top, link] = [directory, `/${name}`];
  for (; top.parent !== null && top.path === childPath(top.parent.path, top.name); top = top.parent)
    link = `/${top.name}${link}`;
  // A link that descends through a copied link works on the servers too, so it stays: Node.js, for example, resolves the
  // imports of `.bin/tool` from its real path. Only `..` after another link could lead somewhere else.
  const isNormalised = NORMALISED_TARGET.test(target);
  const lookup = (path: string): TreeEntry | null =>
    isNormalised && path !== link ? { kind: "directory" } : entryAt((top.path + path) as ByteString);
  return resolveLink(link, lookup).kind === "outside";
}

function entryAt(path: ByteString): TreeEntry | null {
  const stats = fs.lstatSync(fsPath(path), { throwIfNoEntry: false });
  if (stats === undefined) return null;
  if (stats.isSymbolicLink()) return { kind: "link", target: readLink(path) };
  return { kind: stats.isDirectory() ? "directory" : "file" };
}
