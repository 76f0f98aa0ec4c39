/**
 * Checks the reuse of replaced trees (spare trees) for new versions.
 *
 * A directory that an application holds open must never contain a second version. When the server is idle, a path has
 * at most one spare tree, which holds only hard links. `file-mtimes.ts` detects files that wrongly reappear from an older
 * tree, by their old mtime.
 */
import { type Content, isSameEntry } from "../../../world/disk/content/generated-trees.ts";
import { STRAY_FILE_NAME } from "../../../world/disk/content/foreign-files.ts";
import type { Subtree } from "../../../world/disk/state/subtree-cache.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import {
  relativeDiskPath,
  type CheckedServer,
  type PublishedTreeChecker,
  treeAt,
} from "./published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost, getOrCreate } from "../../tables.ts";

export type SpareTreeChecker = Checker<"onTreeChange" | "onDataLoss"> & {
  /** Returns the on-disk paths of the hidden trees that may remain as spare trees. Retained versions are excluded. */
  staying(server: CheckedServer, retained: ReadonlySet<string>): ReadonlySet<string>;
};

/**
 * For each directory inode, the image content and the subdirectory of that image that it last held. A power cut resets
 * it.
 */
type DirectoryHistory = Map<number, { readonly content: Content; readonly prefix: string }>;

/** Creates the checker of spare trees. Only an image with at least `entriesMin` entries gets a spare tree. */
export function createSpareTreeChecker(
  ledger: UploadLedger,
  trees: Pick<PublishedTreeChecker, "shownAt">,
  entriesMin: number,
): SpareTreeChecker {
  const histories = new Map<string, DirectoryHistory>();

  return {
    onTreeChange(server, path, ids, afterPowerCut) {
      const location = locationKey(server.host, path);
      if (afterPowerCut) histories.delete(location);
      const content = ledger.firstContentOf(ids);
      const subtree = treeAt(server, path);
      if (content === null || subtree === null) return;
      // A tree with a damaged file may match two different versions, so skip it.
      if (ids.some((id) => !isEqualBelow(ledger.firstContentOf([id]) ?? content, content, ""))) return;
      const history = getOrCreate(histories, location, () => new Map());
      checkDirectoryReuse(location, history, subtree, content);
    },
    onDataLoss: (host) => deleteHost(host, histories),
    staying(server, retained) {
      const found = new Set<string>();
      for (const path of server.append ? [] : ledger.pathsBelow(server.key)) {
        const content = ledger.firstContentOf(trees.shownAt(server.host, path).ids);
        // Skip an image with too few entries for a spare tree; the root counts as one. If a fault has deleted the
        // image, the server may not know yet and may keep its spare tree.
        if (content !== null && content.size + 1 < entriesMin) continue;
        if (ledger.uploadsAt(path).every((each) => each.content.size + 1 < entriesMin)) continue;
        const spare = spareOf(server, relativeDiskPath(server, path), retained);
        if (spare !== null) found.add(spare);
      }
      return found;
    },
  };
}

function checkDirectoryReuse(
  location: string,
  directories: DirectoryHistory,
  subtree: Subtree,
  content: Content,
): void {
  for (const [name, inode] of subtree.directories) {
    const prefix = name === "" ? "" : `${name}/`;
    const before = directories.get(inode);
    directories.set(inode, { content, prefix });
    if (before === undefined || before.content === content) continue;
    if (before.prefix !== prefix || !isEqualBelow(before.content, content, prefix))
      throw new Violation(
        "folder_changed",
        `${location} contains ${JSON.stringify(prefix)} from another version`,
      );
  }
}

function isEqualBelow(one: Content, other: Content, prefix: string): boolean {
  const names = new Set([...one.keys(), ...other.keys()].filter((name) => name.startsWith(prefix)));
  return [...names].every((name) => isSameEntry(one.get(name), other.get(name)));
}

/** Finds the spare tree of a path: the first hidden tree in which every file also has a hard link elsewhere. */
function spareOf(
  { disk, root }: CheckedServer,
  inside: string,
  retained: ReadonlySet<string>,
): string | null {
  const slash = inside.lastIndexOf("/");
  const prefix = `.tmp.${inside.slice(slash + 1)}.`;
  for (const name of disk.names(root, inside.slice(0, Math.max(0, slash)))) {
    if (!name.startsWith(prefix) || name.slice(prefix.length).includes(".") || retained.has(name)) continue;
    const tree = `${inside.slice(0, slash + 1)}${name}`;
    const entries = [...(disk.subtree(root, tree)?.entries ?? [])];
    if (
      entries.every(
        ([file, entry]) => entry.kind !== "file" || entry.links > 1 || file.endsWith(STRAY_FILE_NAME),
      )
    )
      return tree;
  }
  return null;
}
