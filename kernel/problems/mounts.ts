/**
 * Reports volumes that are mounted inside an image's tree. The server does not touch them, but a mount stays with its
 * version, so the volume disappears from the image's path at the next upload.
 *
 * The problem lasts until the volume is unmounted, even if its tree is renamed for deletion.
 */
import type { About } from "../about.ts";
import { getEntry } from "../catalog/catalog.ts";
import type { DirectoryConfig } from "../config.ts";
import type { Space } from "../event.ts";
import { keptAt } from "../history/state.ts";
import { joinVPath, nameOf, parentOf, parseVPath, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { describePath } from "../storage/call.ts";
import { FOREIGN, stageName, TRASH } from "../storage/names.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../text.ts";
import { problem } from "./state.ts";

const ABOUT = "mount in ";
const NAMED_MAX = 3;

export function reportMounts(node: NodeState, places: readonly Space[]): void {
  const found = new Map<About, string[]>();
  for (const directory of node.config.directories) {
    for (const mount of places.find(({ root }) => root === directory.root)?.mounts ?? []) {
      const path = imageAround(node, directory, mount);
      if (path === null) continue;
      const about: About = `${ABOUT}${path}`;
      found.set(about, [...(found.get(about) ?? []), `${directory.root}${describePath(mount)}`]);
    }
  }
  for (const about of node.problems.list.keys())
    if (about.startsWith(ABOUT) && !found.has(about)) problem(node, about, null);
  for (const [about, mounts] of found) problem(node, about, describeMounts(mounts));
}

/**
 * Re-reads the mount points after an image's tree may have been renamed, so that the problem does not show a stale
 * path.
 */
export function refreshMounts(node: NodeState, path: VPath): void {
  if (node.problems.list.has(`${ABOUT}${path}`)) node.effects.push({ kind: "measure_space" });
}

function describeMounts(mounts: readonly string[]): string {
  const more = mounts.length > NAMED_MAX ? ` and ${mounts.length - NAMED_MAX} more` : "";
  const effect =
    "the server does not touch its files, but the mount stays with the old version after the next deployment";
  const remedy = "unmount it, mount it outside the path, and deploy a symbolic link to it";
  return `a volume is mounted at ${mounts.slice(0, NAMED_MAX).join(", ")}${more}; ${effect}: ${remedy}`;
}

/**
 * Returns the path of the image whose live or replaced tree contains a mount point. Null if the mount is at or above a
 * base directory.
 */
function imageAround(node: NodeState, { key, numLevels }: DirectoryConfig, mount: ByteString): VPath | null {
  const names = mount.split("/").slice(1, numLevels + 1) as ByteString[];
  const text = names.length < numLevels ? null : textOfByteString(names.join("/") as ByteString);
  const path = text === null ? null : parseVPath(`/${key}/${text}`);
  if (path === null) return null;
  if (getEntry(node.catalog, path).committed !== null) return path;
  const tree = byteStringOfText(nameOf(path));
  const isTree = (image: VPath, stage: string): boolean =>
    parentOf(image) === parentOf(path) && stageName(nameOf(image), stage) === tree;
  const kept = [...node.history.retained.keys()].find((image) =>
    keptAt(node.history, image).some(({ stage }) => isTree(image, stage)),
  );
  const owner = kept ?? node.gc.oldTrees.find((old) => isTree(old.path, old.stage))?.path;
  if (owner !== undefined) return owner;
  // `PREFIX.NAME.TAG` is either a foreign directory that an upload moved aside, or a tree that is being deleted.
  const prefix = [FOREIGN, TRASH].find((each) => tree.startsWith(each));
  if (prefix === undefined) return null;
  const name = nameOf(path).slice(prefix.length);
  return joinVPath(parentOf(path) ?? path, name.replace(/\.[^.]*$/, ""));
}
