/**
 * Deletes unwanted trees from the disk. A failed deletion is reported as a problem and retried with exponential
 * backoff.
 */
import type { About } from "../about.ts";
import { type MonoMs, type Now, type VPath, keyOf } from "../ids.ts";
import type { DiskResult } from "../storage/request.ts";
import { wordsOfDisk } from "../storage/words.ts";
import type { Cleanup } from "./state.ts";
import { type NodeState, type Waiting, disk, trace } from "../node/state.ts";
import { refreshMounts } from "../problems/mounts.ts";
import { problem } from "../problems/state.ts";

const AGAIN_MS = 1_000;
const AGAIN_MS_MAX = 60_000; // so a repaired disk is used again within a minute

/** Returns the time of the next retry after `tries` failures, with exponential backoff. */
export function againAt(tries: number, now: Now): MonoMs {
  return (now.mono + Math.min(AGAIN_MS * 2 ** Math.min(tries, 10), AGAIN_MS_MAX)) as MonoMs;
}

/** Maximum number of failed deletions queued for retry. The next startup scan finds any others. */
const UNCLEANED_MAX = 10_000;

/** Requests the deletion of a tree. `what` labels the operation in the log. */
export function cleanUp(node: NodeState, what: string, request: Cleanup, tries = 0): void {
  disk(node, { kind: "cleanup", what, path: request.place.path, request, tries }, request);
}

export function cleaned(
  node: NodeState,
  waiting: Extract<Waiting, { kind: "cleanup" }>,
  result: DiskResult,
): void {
  const { what, path, request, tries } = waiting;
  const { failedCleanups: uncleaned } = node.gc;
  refreshMounts(node, path);
  const before = uncleaned.findIndex((each) => isSameCleanup(each.request, request));
  if (!result.ok && tries === 0)
    trace(node, "disk_failed", { what, path, code: result.code, detail: result.detail }); // log only the first failure
  // `stage_incomplete` means that an upload record still refers to the tree, so the tree must stay.
  if (result.ok || result.code === "stage_incomplete" || !isServed(node, request)) {
    if (before < 0) return;
    uncleaned.splice(before, 1);
  } else {
    const failure = { code: result.code, detail: result.detail };
    const retry = { what, request, tries: tries + 1, at: againAt(tries, node.now), failure };
    if (before >= 0) uncleaned[before] = retry;
    else if (uncleaned.length < UNCLEANED_MAX) uncleaned.push(retry);
  }
  reportCleanups(node, path);
}

function isSameCleanup(a: Cleanup, b: Cleanup): boolean {
  return (
    a.stage === b.stage && a.kind === b.kind && a.place.path === b.place.path && a.place.root === b.place.root
  );
}

/**
 * Reports a single problem for all undeletable trees of a path. It names the oldest trees, so that its text is stable.
 */
function reportCleanups(node: NodeState, path: VPath): void {
  const failures = node.gc.failedCleanups
    .filter(({ request }) => request.place.path === path)
    .map(({ failure }) => failure);
  const [first] = failures;
  if (first === undefined) return problem(node, aboutCleanup(path), null);
  const others = failures.slice(1, NAMED_TREES_MAX).map(({ detail }) => detail);
  if (failures.length > NAMED_TREES_MAX) others.push(`and ${failures.length - NAMED_TREES_MAX} more`);
  const more =
    others.length === 0 ? "" : `; other old directories of this path also remain (${others.join("; ")})`;
  problem(node, aboutCleanup(path), `${wordsOfDisk(first)}; the server keeps trying to delete it${more}`);
}
const NAMED_TREES_MAX = 3;

/** Retries the failed deletions whose backoff has expired. Called once per gossip round. */
export function cleanAgain(node: NodeState): void {
  const { failedCleanups: uncleaned } = node.gc;
  for (const [at, each] of uncleaned.entries()) {
    if (each.at > node.now.mono) continue;
    uncleaned[at] = { ...each, at: Infinity as MonoMs };
    cleanUp(node, each.what, each.request, each.tries);
  }
}

/**
 * Cancels deletion retries in directories that are no longer served. A server that serves them later may resume their
 * stages.
 */
export function leaveCleanups(node: NodeState): void {
  for (const each of node.gc.failedCleanups.splice(0)) {
    if (isServed(node, each.request)) node.gc.failedCleanups.push(each);
    else problem(node, aboutCleanup(each.request.place.path), null);
  }
}

function isServed({ config }: NodeState, { place: { path, root } }: Cleanup): boolean {
  return config.directories.some((each) => each.key === keyOf(path) && each.root === root);
}

function aboutCleanup(path: VPath): About {
  return `cleanup of ${path}`;
}
