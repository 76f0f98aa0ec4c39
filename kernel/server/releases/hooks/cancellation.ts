/** Ends the hooks whose download, version, path or directory has gone. An `after` command that is running is left to finish, unless its directory goes. */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { hasHookStarted, type RunningHook } from "../../state/releases/hooks.ts";
import { scanForModifications } from "./persistent-state.ts";
import { isRollbackAt } from "./rollbacks.ts";
import { cancelServiceCheck } from "./service-checks.ts";
import type { OldTreeFate } from "../../../storage/disk-results.ts";

/**
 * Kills the running `check` hook of a download that ended without a commit. Must be called before its tree is deleted.
 */
export function cancelCheckHook(node: NodeState, download: Download): void {
  for (const { job, op } of node.hooks.running) {
    if (job.kind !== "check" || job.path !== download.path || op === null) continue;
    node.effects.push({ kind: "end_hook", op });
    scanForModifications(node, download, null);
  }
}

/**
 * Skips the `after` hook of the version that a commit replaces, if it has not started. A rollback also interrupts its actions on
 * services. Any other version lets it finish, because frequent deployments would otherwise starve its command. Must be called while the catalog still holds that version.
 */
export function dropReplacedHooks(node: NodeState, { path, pending }: Download, oldTree: OldTreeFate): void {
  cancelServiceCheck(node, path);
  for (const running of node.hooks.running) {
    if (running.job.path !== path || running.job.kind !== "after" || running.phase === "process") continue;
    // After a repair, a hook needs the new tree's real path. One that has not started is queued again.
    if (!hasHookStarted(running) || isRollbackAt(node, path, pending)) cancelHook(node, running);
    else if (running.job.image === pending.image)
      Object.assign(running, { versionName: undefined, wasRepaired: true });
    else if (oldTree === "none")
      cancelHook(node, running); // Its own tree has been deleted.
    else if (running.phase === "services") running.isOvertaken = true;
  }
}

export function dropHooksOfRemovedPath(node: NodeState, path: VPath): void {
  node.hooks.awaitedRepairs.delete(path);
  cancelServiceCheck(node, path);
  for (const running of node.hooks.running)
    if (running.job.path === path && running.job.kind === "after" && running.phase !== "process")
      cancelHook(node, running);
}

/**
 * Cancels the hooks of a directory that is no longer served. Pending hooks stay on the disk, and run when it is served
 * again.
 */
export function cancelDirectoryHooks(node: NodeState, key: string): void {
  const { hooks } = node;
  const isInDirectory = (path: VPath): boolean => keyOf(path) === key;
  for (const running of hooks.running) if (isInDirectory(running.job.path)) cancelHook(node, running);
  for (const path of hooks.serviceChecks.keys()) if (isInDirectory(path)) cancelServiceCheck(node, path);
  for (const each of hooks.queue.splice(0)) if (!isInDirectory(each.path)) hooks.queue.push(each);
  for (const paths of [hooks.persisted, hooks.reports, hooks.awaitedRepairs])
    for (const path of paths.keys()) if (isInDirectory(path)) paths.delete(path);
  hooks.loadStatus.delete(key);
}

/** A hook that waits for the disk or for its process stays in `running` until the result arrives. */
function cancelHook(node: NodeState, running: RunningHook): void {
  running.isCancelled = true;
  running.hasActed = false;
  if (running.request !== null) running.request.isCancelled = true;
  running.request = null;
  if (running.op !== null) node.effects.push({ kind: "end_hook", op: running.op });
  if (running.phase === "services" || running.phase === "ready") removeRunningHook(node, running);
}

export function removeRunningHook({ hooks }: NodeState, running: RunningHook): void {
  hooks.running = hooks.running.filter((each) => each !== running);
}
