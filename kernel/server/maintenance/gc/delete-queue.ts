/**
 * Deletes unwanted trees. A failed deletion is reported as a problem and retried with exponential backoff.
 * A tree that a program still uses is retried in the same way, without a problem.
 */
import { problemOf, withFurtherFaults } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { keyOf, type MonoMs, type Now, type VPath } from "../../../core/model/ids.ts";
import type { CleanupRequest } from "../../state/maintenance/gc.ts";
import {
  type NodeState,
  type PendingOperation,
  requestDisk,
  logDiskFailure,
} from "../../state/node-state.ts";
import { refreshMounts } from "../../monitoring/problems/mount-points.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { directoryAt } from "../../../boundary/config.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { incompleteScanAt, isRescanning } from "../../state/maintenance/directories.ts";
import { isInUse, limitLockedTrees, reportOverriddenLock } from "./locked-trees.ts";

const RETRY_INITIAL_MS = 1_000;
const RETRY_MAX_MS = 60_000; // so a repaired disk is used again within a minute

/** Returns the time of the next retry after `tries` failures, with exponential backoff. */
export function nextRetryAt(tries: number, now: Now): MonoMs {
  return (now.mono + Math.min(RETRY_INITIAL_MS * 2 ** Math.min(tries, 10), RETRY_MAX_MS)) as MonoMs;
}

/** Maximum number of failed deletions queued for retry. The next startup scan finds any others. */
export const FAILED_CLEANUPS_MAX = 10_000;

/** Requests the deletion of a tree. `what` labels the operation in the log. */
export function requestCleanup(node: NodeState, what: string, request: CleanupRequest, tries = 0): void {
  const { path } = request.place;
  // An incomplete scan may have failed to sync an exchange that the previous process made.
  const needsSync = incompleteScanAt(node.directories, path) !== null;
  const guarded = needsSync ? { ...request, needsSync } : request;
  requestDisk(node, { kind: "cleanup", what, path, request, tries }, guarded);
}

export function handleCleanupResult(
  node: NodeState,
  waiting: Extract<PendingOperation, { kind: "cleanup" }>,
  result: DiskResult,
): void {
  const { what, path, request, tries } = waiting;
  const { failedCleanups } = node.gc;
  refreshMounts(node, path);
  const position = failedCleanups.findIndex((each) => isSameCleanup(each.request, request));
  if (result.ok && result.value.kind === "done" && result.value.wasInUse === true)
    reportOverriddenLock(node, path);
  if (!result.ok && tries === 0 && !isInUse(result)) logDiskFailure(node, what, result, path); // log only the first failure
  // `stage_incomplete` means that an upload record still refers to the tree, so the tree must stay.
  if (result.ok || result.code === "stage_incomplete" || !isServed(node, request)) {
    if (position < 0) return;
    failedCleanups.splice(position, 1);
  } else {
    const failure = { code: result.code, detail: result.detail };
    // A lock may have been overridden while the request was running.
    const retry = {
      what,
      request: failedCleanups[position]?.request ?? request,
      tries: tries + 1,
      at: nextRetryAt(tries, node.now),
      failure,
    };
    if (position >= 0) failedCleanups[position] = retry;
    else if (failedCleanups.length < FAILED_CLEANUPS_MAX) failedCleanups.push(retry);
    if (isInUse(result)) limitLockedTrees(node, path);
  }
  reportCleanups(node, path);
}

export function isSameCleanup(a: CleanupRequest, b: CleanupRequest): boolean {
  return (
    a.stage === b.stage && a.kind === b.kind && a.place.path === b.place.path && a.place.root === b.place.root
  );
}

/**
 * Reports a single problem for all undeletable trees of a path. It names the oldest trees, so that its text is stable.
 */
function reportCleanups(node: NodeState, path: VPath): void {
  const failures = node.gc.failedCleanups
    .filter(({ request, failure }) => request.place.path === path && !isInUse(failure))
    .map(({ failure }) => failure);
  const [first] = failures;
  if (first === undefined) return setProblem(node, cleanupSubject(path), null);
  const others = failures.slice(1, NAMED_TREES_MAX).map(({ detail }) => detail);
  if (failures.length > NAMED_TREES_MAX) others.push(`and ${failures.length - NAMED_TREES_MAX} more`);
  const more =
    others.length === 0 ? [] : [`other old directories of this path also remain (${others.join("; ")})`];
  const problem = problemOf("cleanup_failed", { error: first.code, detail: first.detail });
  setProblem(node, cleanupSubject(path), withFurtherFaults(problem, more));
}
const NAMED_TREES_MAX = 3;

/** Retries the failed deletions whose backoff has expired. Called once per gossip round. */
export function retryCleanups(node: NodeState): void {
  const { failedCleanups } = node.gc;
  for (const [at, each] of failedCleanups.entries()) {
    if (each.at > node.now.mono || isRescanning(node.directories, keyOf(each.request.place.path))) continue;
    failedCleanups[at] = { ...each, at: Infinity as MonoMs };
    requestCleanup(node, each.what, each.request, each.tries);
  }
}

/**
 * Cancels deletion retries in directories that are no longer served. A server that serves them later may resume their
 * stages.
 */
export function cancelUnservedCleanups(node: NodeState): void {
  for (const each of node.gc.failedCleanups.splice(0)) {
    if (isServed(node, each.request)) node.gc.failedCleanups.push(each);
    else setProblem(node, cleanupSubject(each.request.place.path), null);
  }
}

function isServed({ config }: NodeState, { place: { path, root } }: CleanupRequest): boolean {
  return directoryAt(config, path)?.root === root;
}

function cleanupSubject(path: VPath): ProblemSubject {
  return `cleanup of ${path}`;
}
