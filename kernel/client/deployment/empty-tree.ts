/**
 * Decides what counts as emptying a path, for the `empty` guard (`guards.ts`).
 *
 * A tree of only dangling links is as unreadable as one without files, and results from deploying a directory that links
 * into a store beside it. Such links may have targets on the servers, so the guard trips only if regular files are lost.
 */
import { pathOf } from "../../core/index/accessors.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../core/index/packed.ts";
import { isInManifest } from "../../core/index/retain-manifest.ts";
import { lookupIn, resolveLink, type TreeLookup } from "../../storage/source/link-resolution.ts";

export type Emptiness = "no_files" | "dangling_links";

/** Returns why a tree has nothing to read, or null if it has something. It usually stops at the first file. */
export function emptinessOf(tree: IndexBody): Emptiness | null {
  const lookup = lookupIn(tree);
  let emptiness: Emptiness = "no_files";
  for (let entry = 0; entry < tree.entryCount; entry++) {
    if (tree.kinds[entry] === KIND_DIRECTORY) continue;
    const path = pathOf(tree, entry);
    if (isInManifest(path)) continue;
    if (!isDanglingLink(path, lookup)) return null;
    emptiness = "dangling_links";
  }
  return emptiness;
}

/** Returns true if a tree that is empty in this way loses something by replacing `current`. */
export function emptiesPath(emptiness: Emptiness, current: IndexBody): boolean {
  return emptiness === "no_files"
    ? emptinessOf(current) !== "no_files"
    : hasRegularFile(current, isInManifest);
}

export function hasRegularFile(tree: IndexBody, isIgnored: (path: string) => boolean): boolean {
  return tree.kinds
    .subarray(0, tree.entryCount)
    .some((kind, entry) => kind !== KIND_DIRECTORY && kind !== KIND_LINK && !isIgnored(pathOf(tree, entry)));
}

/** An absolute target names a file of the server on purpose, so it does not dangle. */
export function isDanglingLink(path: string, lookup: TreeLookup): boolean {
  const { kind } = resolveLink(path, lookup);
  return kind === "outside" || kind === "invalid" || kind === "missing";
}
