/**
 * Follows a symbolic link within an image as Linux would on a server, without touching a disk.
 *
 * Each component is resolved in turn, because `..` after a link refers to the parent of that link's target.
 */
import { entryOf, findDirectory, findLeaf } from "../../core/index/accessors.ts";
import type { IndexBody } from "../../core/index/builder.ts";

/** The limit of Linux on the links in one lookup. It also ends loops, and limits the cost of each link. */
const LINKS_FOLLOWED_MAX = 40;

export type TreeEntry =
  { readonly kind: "file" | "directory" } | { readonly kind: "link"; readonly target: string };

/** Returns the entry at a path that starts with a slash and passes through no link, or null if there is none. */
export type TreeLookup = (path: string) => TreeEntry | null;

export type LinkDestination =
  /** "outside" means that the lookup climbs above the root, and "invalid" that it loops or treats a file as a directory. */
  | { readonly kind: "file" | "directory" | "outside" | "invalid" }
  /** `path` is the first entry of the lookup that does not exist. */
  | { readonly kind: "missing"; readonly path: string }
  | { readonly kind: "absolute"; readonly target: string };

export function lookupIn(index: IndexBody): TreeLookup {
  return (path) => {
    if (findDirectory(index, path) >= 0) return { kind: "directory" };
    const entry = findLeaf(index, path);
    return entry < 0 ? null : entryOf(index, entry);
  };
}

/** @param link the path of the link, with a leading slash */
export function resolveLink(link: string, lookup: TreeLookup): LinkDestination {
  const slash = link.lastIndexOf("/");
  let directory = link.slice(0, slash);
  const remaining = [link.slice(slash + 1)]; // The next component is the last element.
  let followed = 0;
  for (let name = remaining.pop(); name !== undefined; name = remaining.pop()) {
    if (name === "" || name === ".") continue;
    if (name === "..") {
      if (directory === "") return { kind: "outside" };
      directory = directory.slice(0, directory.lastIndexOf("/"));
      continue;
    }
    const path = `${directory}/${name}`;
    const entry = lookup(path);
    if (entry === null) return { kind: "missing", path };
    if (entry.kind === "link") {
      if (entry.target.startsWith("/")) return { kind: "absolute", target: entry.target };
      if (++followed > LINKS_FOLLOWED_MAX) return { kind: "invalid" };
      remaining.push(...entry.target.split("/").toReversed());
    } else if (entry.kind === "file") return { kind: remaining.length === 0 ? "file" : "invalid" };
    else directory = path;
  }
  return { kind: "directory" };
}
