/**
 * Limits the trees that programs keep alive with a lock (`storage/io/claim-tree.ts`). Such a tree waits in the queue of
 * failed deletions. Any local reader can take a lock, so a limit for each path and a full disk both override it.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { VPath } from "../../../core/model/ids.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import type { FailedCleanup } from "../../state/maintenance/gc.ts";
import type { NodeState } from "../../state/node-state.ts";

export const LOCKED_TREES_PER_PATH_MAX = 16;
/** Nothing tells us when the program that lost its files has been restarted. */
const PROBLEM_LIFETIME_MS = 3_600_000;

/** Returns true for the error of a deletion that must wait for a program, which is not a fault. */
export function isInUse({ code }: { readonly code: string }): boolean {
  return code === "tree_in_use" || code === "tree_pinned";
}

/** Returns the deletions under `root` that a lock blocks, oldest first. Null stands for every root. */
export function lockedTreesIn({ gc }: NodeState, root: RootName | null): readonly FailedCleanup[] {
  return gc.failedCleanups.filter(
    ({ failure, request }) =>
      failure.code === "tree_in_use" &&
      request.isForced !== true &&
      (root ?? request.place.root) === request.place.root,
  );
}

export function limitLockedTrees(node: NodeState, path: VPath): void {
  const locked = lockedTreesIn(node, null).filter(({ request }) => request.place.path === path);
  overrideLocks(node, locked.slice(0, -LOCKED_TREES_PER_PATH_MAX));
}

/** Deletes the older half of the locked trees under `root`. Returns false if there are none. */
export function evictLockedTrees(node: NodeState, root: RootName | null): boolean {
  const locked = lockedTreesIn(node, root);
  overrideLocks(node, locked.slice(0, Math.ceil(locked.length / 2)));
  return locked.length > 0;
}

function overrideLocks({ gc, now }: NodeState, trees: readonly FailedCleanup[]): void {
  for (const tree of trees) {
    const at = tree.at === Infinity ? tree.at : now.mono;
    const request = { ...tree.request, isForced: true } as const;
    gc.failedCleanups[gc.failedCleanups.indexOf(tree)] = { ...tree, request, at };
  }
}

export function reportOverriddenLock(node: NodeState, path: VPath): void {
  const problem = problemOf("lock_overridden", { limit: LOCKED_TREES_PER_PATH_MAX });
  reportExpiringProblem(node, `readers of ${path}`, problem, PROBLEM_LIFETIME_MS);
}
