/**
 * Trees that a new version or a removal has taken from their names. Readers that have them open go on with one whole
 * version for as long as is set. Where there are many the oldest go sooner, and all of them when room gets short. A stop
 * leaves them to the next start. Of a large image the next version is made of what is left then (`spares.ts`).
 */
import type { MonoMs } from "../ids.ts";
import { cleanUp } from "./cleaning.ts";
import type { NodeState } from "../node/state.ts";
import { becomesSpare, expireSpares } from "./spares.ts";
import type { OldTree } from "./state.ts";

/** Of one path: a version a second leaves a reader eight seconds. */
export const OF_PATH_MAX = 8;
/** Of all paths: they hold inodes, also where their files are those of the next version. */
const OF_ALL_MAX = 1_000;

export function keepOldTree(node: NodeState, tree: Omit<OldTree, "at">): void {
  node.chores.oldTrees.push({ ...tree, at: (node.now.mono + node.config.limits.oldTreeGraceMs) as MonoMs });
  const kept = node.chores.oldTrees.filter(({ at }) => at > node.now.mono);
  const ofPath = kept.filter(({ path }) => path === tree.path);
  const isTooMany = ofPath.length > OF_PATH_MAX || kept.length > OF_ALL_MAX;
  const [oldest] = ofPath.length > OF_PATH_MAX ? ofPath : kept;
  if (isTooMany) endGrace(node, (each) => each === oldest);
}

/** Of a tree that an earlier run has left. */
export function deleteSoon({ chores, now }: NodeState, tree: Omit<OldTree, "at">): void {
  chores.oldTrees.push({ ...tree, at: now.mono });
}

/** Whether there are any that need not be kept any longer now. */
export function endGrace(node: NodeState, isMeant: (tree: OldTree) => boolean): boolean {
  const before = node.chores.oldTrees.splice(0);
  for (const tree of before)
    node.chores.oldTrees.push(
      isMeant(tree) && tree.at > node.now.mono ? { ...tree, at: node.now.mono } : tree,
    );
  return before.some(isMeant);
}

export function deleteOldTrees(node: NodeState): void {
  expireSpares(node);
  for (const old of node.chores.oldTrees.splice(0)) {
    if (old.at > node.now.mono) {
      node.chores.oldTrees.push(old);
      continue;
    }
    if (becomesSpare(node, old)) continue;
    const place = { path: old.path, root: old.directory.root };
    cleanUp(node, "delete_old", { kind: "delete_old", place, stage: old.stage });
  }
}
