/**
 * Deferred deletion of trees that were replaced or removed.
 *
 * An old tree stays for a grace period, so that applications that have it open keep reading one consistent version. The
 * oldest trees are deleted early if there are too many, and all of them if disk space runs low. Trees left at shutdown
 * are deleted after the next start. For a large image, an expired tree may become the spare tree for the next version
 * (`tree-recycling.ts`).
 */
import type { MonoMs } from "../../../core/model/ids.ts";
import { requestCleanup } from "./delete-queue.ts";
import type { NodeState } from "../../state/node-state.ts";
import { recycleExpiredTree, expireSpares } from "./tree-recycling.ts";
import type { OldTree } from "../../state/maintenance/gc.ts";

/**
 * Maximum number of replaced trees per path that wait for deletion. At one deployment per second, an application has
 * eight seconds to finish reading one.
 */
export const OLD_TREES_PER_PATH_MAX = 8;
/**
 * Maximum number of old trees in total. They use inodes even when their files are hard-linked into the next version.
 */
const OLD_TREES_TOTAL_MAX = 1_000;

export function deferTreeDeletion(node: NodeState, tree: Omit<OldTree, "at">): void {
  node.gc.oldTrees.push({ at: (node.now.mono + node.config.limits.oldTreeGraceMs) as MonoMs, ...tree });
  const inGracePeriod = node.gc.oldTrees.filter(
    ({ at, isUncounted }) => at > node.now.mono && isUncounted !== true,
  );
  const samePath = inGracePeriod.filter(({ path }) => path === tree.path);
  const isTooMany = samePath.length > OLD_TREES_PER_PATH_MAX || inGracePeriod.length > OLD_TREES_TOTAL_MAX;
  const [oldest] = samePath.length > OLD_TREES_PER_PATH_MAX ? samePath : inGracePeriod;
  if (isTooMany) endGracePeriod(node, (each) => each === oldest);
}

/** Schedules a tree left over from a previous process for deletion, without a grace period. */
export function scheduleTreeDeletion({ gc, now }: NodeState, tree: Omit<OldTree, "at">): void {
  gc.oldTrees.push({ ...tree, at: now.mono });
}

/** Ends the grace period of the matching old trees, so that they are deleted next. Returns true if any tree matches. */
export function endGracePeriod(node: NodeState, matches: (tree: OldTree) => boolean): boolean {
  const before = node.gc.oldTrees.splice(0);
  for (const tree of before)
    node.gc.oldTrees.push(matches(tree) && tree.at > node.now.mono ? { ...tree, at: node.now.mono } : tree);
  return before.some(matches);
}

export function deleteOldTrees(node: NodeState): void {
  expireSpares(node);
  for (const old of node.gc.oldTrees.splice(0)) {
    if (old.at > node.now.mono) {
      node.gc.oldTrees.push(old);
      continue;
    }
    if (recycleExpiredTree(node, old)) continue;
    const place = { path: old.path, root: old.directory.root };
    requestCleanup(node, "delete_old", { kind: "delete_old", place, stage: old.stage });
  }
}
