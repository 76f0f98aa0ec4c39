/**
 * The hook queue. It treats all kinds of hook alike, and delegates the specifics to `HANDLERS`.
 *
 *   queued -> its tree is located -> changed files are listed -> process runs -> finished
 *
 * Pending hooks and rejections are persisted, so that a restart reruns interrupted hooks but not finished ones.
 * Receipts for a version are sent only after its hooks have finished.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import type { HookRun } from "../../../boundary/effect.ts";
import type { HookEvent } from "../../../core/model/hook-events.ts";
import { type HookOutcome, EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import { compareVPath, keyOf, type OpId, type VPath } from "../../../core/model/ids.ts";
import {
  type NodeState,
  type PendingOperation,
  requestDisk,
  logDiskFailure,
} from "../../state/node-state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { AFTER_HOOK_HANDLER } from "./after-hook.ts";
import { CHECK_HOOK_HANDLER, downloadAwaitingCheck, abortCheckedDownload } from "./check-hook.ts";
import type { HookHandler } from "./handler-interface.ts";
import {
  isSameOrResigned,
  storeHookReport,
  checkRejectionReason,
  cacheHookState,
  withoutReplacedFailure,
} from "./persistent-state.ts";
import { type HookJob, hookSettingsAt, hasHooks, isHookStateLoaded } from "../../state/releases/hooks.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { announceHookResults } from "./report-results.ts";
import { updateHookProblem } from "./report-failures.ts";
import { noteFailedVersion } from "../../monitoring/problems/failed-versions.ts";

const HANDLERS: { readonly [Event in HookEvent]: HookHandler<Event> } = {
  check: CHECK_HOOK_HANDLER,
  after: AFTER_HOOK_HANDLER,
};

/** Maximum number of concurrent hooks. Each may occupy a CPU core, and some servers have few. */
export const CONCURRENT_HOOKS_MAX = 4;

/** Loads the persisted hook state of directories for which it is not yet known. Called once per gossip round. */
export function loadHookStates(node: NodeState): void {
  for (const { key } of node.config.directories) {
    if (!hasHooks(node, key) || node.hooks.loadStatus.has(key)) continue;
    node.hooks.loadStatus.set(key, "asked");
    requestDisk(node, { kind: "hook_marks", key }, { kind: "read_marks", key });
  }
}

export function handleHookStatesLoaded(
  node: NodeState,
  { key }: Extract<PendingOperation, { kind: "hook_marks" }>,
  result: DiskResult,
): void {
  if (!node.hooks.loadStatus.has(key)) return; // the directory is no longer served
  const subject = `hooks of /${key}` as const;
  if (!result.ok || result.value.kind !== "marks") {
    node.hooks.loadStatus.delete(key); // retry in the next gossip round
    const detail = result.ok ? "" : result.detail;
    return setProblem(node, subject, problemOf("hook_results_unreadable", { detail }));
  }
  setProblem(node, subject, null);
  node.hooks.loadStatus.set(key, "known");
  for (const { path, mark } of result.value.marks) {
    if (node.hooks.persisted.has(path)) continue; // newer state was written since the read
    const { committed } = getEntry(node.catalog, path);
    const hookState = withoutReplacedFailure(mark, committed);
    cacheHookState(node, path, hookState);
    updateHookProblem(node, path);
    const { failed, refused } = hookState;
    if (refused !== null) noteFailedVersion(node, path, refused);
    const report = { ...EMPTY_HOOK_REPORT, after: "failed", how: failed?.why ?? "" } as const;
    if (failed !== null) storeHookReport(node, path, failed, report); // for clients that upload the version again
    queuePendingHook(node, path);
  }
  sendWithheldReceipts(node, key);
}

/** Queues the pending `after` hooks of the images that a rescan has found, which an earlier scan could not read. */
export function resumeAfterHooks(node: NodeState, key: string): void {
  const { persisted, running, queue } = node.hooks;
  const queued = new Set(queue.map(({ path }) => path));
  for (const path of [...persisted.keys()].toSorted(compareVPath))
    if (keyOf(path) === key && !running.has(path) && !queued.has(path)) queuePendingHook(node, path);
}

function queuePendingHook(node: NodeState, path: VPath): void {
  const { committed } = getEntry(node.catalog, path);
  const pendingHook = node.hooks.persisted
    .get(path)
    ?.owed.findLast((each) => isSameOrResigned(committed, each));
  if (pendingHook !== undefined) node.hooks.queue.push({ kind: "after", path, ...pendingHook });
}

/** Sends the receipts that were withheld from clients while the directory's hook state was loading. */
function sendWithheldReceipts(node: NodeState, key: string): void {
  for (const path of [...node.receipts.paths.keys()].toSorted(compareVPath)) {
    const { committed } = getEntry(node.catalog, path);
    if (keyOf(path) === key && committed !== null) announceHookResults(node, path, committed.image);
  }
}

/** Starts every queued hook that is allowed to run now. */
export function runHooks(node: NodeState): void {
  const { hooks } = node;
  if (hooks.queue.length === 0) return;
  for (const job of hooks.queue.splice(0)) {
    const isFree = hooks.running.size < CONCURRENT_HOOKS_MAX && !hooks.running.has(job.path);
    if (isFree && isHookStateLoaded(node, job.path) && handlerOf(job).mustWait?.(node, job) !== true)
      startHook(node, job);
    else hooks.queue.push(job);
  }
}

function handlerOf({ kind: event }: HookJob): HookHandler<HookEvent> {
  return HANDLERS[event];
}

function startHook(node: NodeState, job: HookJob): void {
  const target = hookTargetOf(node, job);
  if (target === null) return; // the version was replaced while the hook was queued
  if (handlerOf(job).tryResolve?.(node, job) === true) return;
  if (hookSettingsAt(node, job.path)[job.kind] === null) return handlerOf(job).onFinish(node, job, null);
  node.hooks.running.set(job.path, { job, op: null, isCancelled: false });
  const { place, stage, image, old: before } = target;
  if (node.directories.linked.has(place.root))
    return requestDisk(node, { kind: "hook_tree", job }, { kind: "locate_tree", place, stage });
  requestDisk(node, { kind: "hook_changes", job }, { kind: "list_changes", image, before });
}

/** If the disk fails, an `after` hook still runs, on the deployed path. */
export function handleTreeLocated(
  node: NodeState,
  { job }: Extract<PendingOperation, { kind: "hook_tree" }>,
  result: DiskResult,
): void {
  const target = hookTargetOf(node, job);
  if (target === null) return handleChangesListed(node, { kind: "hook_changes", job }, result);
  if (!result.ok) logDiskFailure(node, "locate_tree", result, job.path);
  const versionName = result.ok && result.value.kind === "located" ? result.value.entry : null;
  const request = { kind: "list_changes", image: target.image, before: target.old } as const;
  requestDisk(node, { kind: "hook_changes", job, ...(versionName !== null && { versionName }) }, request);
}

/** Returns the location and versions to run the hook on, or null if the hook is no longer needed. */
function hookTargetOf(node: NodeState, job: HookJob): Omit<HookRun, "event" | "hook" | "changes"> | null {
  const root = directoryAt(node.config, job.path)?.root;
  const target = handlerOf(job).targetOf(node, job);
  return root === undefined || target === null ? null : { place: { path: job.path, root }, ...target };
}

export function handleChangesListed(
  node: NodeState,
  { job, versionName }: Extract<PendingOperation, { kind: "hook_changes" }>,
  result: DiskResult,
): void {
  const { path, kind: event } = job;
  const running = node.hooks.running.get(path);
  if (running?.job !== job) return;
  if (running.isCancelled) return void node.hooks.running.delete(path);
  const target = hookTargetOf(node, job);
  const hook = hookSettingsAt(node, path)[event];
  if (target === null || hook === null) {
    node.hooks.running.delete(path);
    node.hooks.queue.push(job); // requeue it, since the hook may no longer be configured
    return;
  }
  handlerOf(job).onStart?.(node, job);
  const op = registerOperation(node.runtime.operations, { kind: "hook", job });
  running.op = op;
  const changes = result.ok && result.value.kind === "bytes" ? result.value.bytes : new Uint8Array();
  const { place, stage, image, old } = target;
  const download = node.downloads.running.get(path);
  const version =
    stage === null || download === undefined ? getEntry(node.catalog, path).committed : download.pending;
  const annotations = version && versionAnnotationsOf(node, path, version);
  const versions = node.directories.linked.get(place.root)?.versions;
  node.effects.push({
    kind: "run_hook",
    op,
    event,
    hook,
    place,
    stage,
    image,
    old,
    changes,
    ...(versions && versionName !== undefined && { realPath: { root: versions.root, name: versionName } }),
    ...(annotations && { annotations }),
  });
}

export function handleHookExit(
  node: NodeState,
  op: OpId,
  { job }: Extract<PendingOperation, { kind: "hook" }>,
  outcome: HookOutcome,
): void {
  const { path } = job;
  const running = node.hooks.running.get(path);
  if (running?.op !== op) return;
  node.hooks.running.delete(path);
  if (running.isCancelled) return;
  handlerOf(job).onFinish(node, job, outcome);
}

/** Reports a hook's result once it is persisted, so that a restart will not run the hook again. */
export function handleHookStatePersisted(
  node: NodeState,
  { path, image, stage }: Extract<PendingOperation, { kind: "hook_marked" }>,
  result: DiskResult,
): void {
  if (!result.ok) logDiskFailure(node, "put_mark", result, path);
  if (stage === null) return announceHookResults(node, path, image);
  const download = downloadAwaitingCheck(node, { path, stage });
  if (download !== null) abortCheckedDownload(node, download, checkRejectionReason(download));
}
