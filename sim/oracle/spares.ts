/**
 * Checks the reuse of replaced trees (spare trees) for new versions.
 *
 * A directory that an application holds open must never contain a second version. When the server is idle, a path has
 * at most one spare tree, which holds only hard links. `times.ts` detects files that wrongly reappear from an older
 * tree, by their old mtime.
 */
import { equalBytes } from "../../kernel/text.ts";
import type { Content, ContentEntry } from "../disk/content.ts";
import { LITTER } from "../disk/foreign.ts";
import type { Subtree } from "../disk/trees.ts";
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import { insideOf, type Site, type Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Spares = Judge<"shows" | "forget"> & {
  /** Returns the on-disk paths of the hidden trees that may remain as spare trees. Retained versions are excluded. */
  staying(site: Site, kept: ReadonlySet<string>): ReadonlySet<string>;
};

/** Maps the inode of each directory to the upload and subdirectory that it last held, since the last power cut. */
type Past = Map<number, { readonly content: Content; readonly prefix: string }>;

/** @param entriesMin  the minimum number of entries for which an image gets a spare tree */
export function createSpares(ledger: Ledger, trees: Pick<Trees, "shownAt">, entriesMin: number): Spares {
  const pasts = new Map<string, Past>();
  const contentOf = (path: string, ids: readonly number[]): Content | undefined =>
    ledger.uploadsAt(path).find(({ id }) => ids.includes(id))?.content;

  return {
    shows(site, path, ids, isCut) {
      const place = placeOf(site.host, path);
      if (isCut) pasts.delete(place);
      const content = contentOf(path, ids);
      const subtree = site.disk.subtree(site.root, insideOf(site, path));
      if (content === undefined || subtree === null) return;
      // A tree with a damaged file may match two different versions, so skip it.
      if (ids.some((id) => !isEqualBelow(contentOf(path, [id]) ?? content, content, ""))) return;
      const past: Past = pasts.get(place) ?? new Map();
      pasts.set(place, past);
      judgeFolders(place, past, subtree, content);
    },
    forget(host) {
      for (const place of pasts.keys()) if (place.startsWith(`${host} `)) pasts.delete(place);
    },
    staying(site, kept) {
      const found = new Set<string>();
      for (const path of site.append ? [] : ledger.pathsBelow(site.key)) {
        const content = contentOf(path, trees.shownAt(site.host, path).ids);
        // If a fault has deleted the image, the server may not know yet and may keep its spare tree. The root counts as
        // an entry.
        if (content !== undefined && content.size + 1 < entriesMin) continue;
        if (ledger.uploadsAt(path).every((each) => each.content.size + 1 < entriesMin)) continue;
        const spare = spareOf(site, insideOf(site, path), kept);
        if (spare !== null) found.add(spare);
      }
      return found;
    },
  };
}

function judgeFolders(place: string, folders: Past, subtree: Subtree, content: Content): void {
  for (const [name, inode] of subtree.directories) {
    const prefix = name === "" ? "" : `${name}/`;
    const before = folders.get(inode);
    folders.set(inode, { content, prefix });
    if (before === undefined || before.content === content) continue;
    if (before.prefix !== prefix || !isEqualBelow(before.content, content, prefix))
      throw new Violation(
        "folder_changed",
        `${place} contains ${JSON.stringify(prefix)} from another version`,
      );
  }
}

function isEqualBelow(one: Content, other: Content, prefix: string): boolean {
  const names = new Set([...one.keys(), ...other.keys()].filter((name) => name.startsWith(prefix)));
  return [...names].every((name) => isEqual(one.get(name), other.get(name)));
}

function isEqual(a: ContentEntry | undefined, b: ContentEntry | undefined): boolean {
  if (a?.kind === "file" && b?.kind === "file")
    return a.executable === b.executable && equalBytes(a.bytes, b.bytes);
  if (a?.kind === "link" && b?.kind === "link") return a.target === b.target;
  return a?.kind === b?.kind;
}

/** Returns the first hidden tree of a path in which every file is also linked from elsewhere. */
function spareOf({ disk, root }: Site, inside: string, kept: ReadonlySet<string>): string | null {
  const slash = inside.lastIndexOf("/");
  const beginning = `.tmp.${inside.slice(slash + 1)}.`;
  for (const name of disk.names(root, inside.slice(0, Math.max(0, slash)))) {
    if (!name.startsWith(beginning) || name.slice(beginning.length).includes(".") || kept.has(name)) continue;
    const tree = `${inside.slice(0, slash + 1)}${name}`;
    const entries = [...(disk.subtree(root, tree)?.entries ?? [])];
    if (entries.every(([file, entry]) => entry.kind !== "file" || entry.links > 1 || file.endsWith(LITTER)))
      return tree;
  }
  return null;
}
