/** Loads the hook state of each directory from the disk, and reports the results that have been written to it. */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import { compareVPath, keyOf } from "../../../core/model/ids.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { noteFailedVersion } from "../../monitoring/problems/failed-versions.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import {
  logDiskFailure,
  type NodeState,
  type PendingOperation,
  requestDisk,
} from "../../state/node-state.ts";
import { hasHooks } from "../../state/releases/hooks.ts";
import { abortCheckedDownload, downloadAwaitingCheck } from "./check-hook.ts";
import {
  cacheHookState,
  checkRejectionReason,
  queuePendingHooks,
  storeHookReport,
  withoutReplacedFailure,
} from "./persistent-state.ts";
import { updateHookProblem } from "./report-failures.ts";
import { announceHookResults } from "./report-results.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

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
    const committed = expectedVersionAt(node, path);
    const hookState = withoutReplacedFailure(mark, committed);
    cacheHookState(node, path, hookState);
    updateHookProblem(node, path);
    const { refused, stale } = hookState;
    const failed = hookState.failed ?? (stale?.why === undefined ? null : stale);
    if (refused !== null) noteFailedVersion(node, path, refused);
    const report = { ...EMPTY_HOOK_REPORT, after: "failed", how: failed?.why ?? "" } as const;
    if (failed !== null) storeHookReport(node, path, failed, report); // for clients that upload the version again
    queuePendingHooks(node, path, committed);
  }
  sendWithheldReceipts(node, key);
}

/** Queues the pending `after` hooks of the images that a rescan has found, which an earlier scan could not read. */
export function resumeAfterHooks(node: NodeState, key: string): void {
  for (const path of [...node.hooks.persisted.keys()].toSorted(compareVPath))
    if (keyOf(path) === key) queuePendingHooks(node, path, expectedVersionAt(node, path));
}

/** Sends the receipts that were withheld from clients while the directory's hook state was loading. */
function sendWithheldReceipts(node: NodeState, key: string): void {
  for (const path of [...node.receipts.paths.keys()].toSorted(compareVPath)) {
    const committed = expectedVersionAt(node, path);
    if (keyOf(path) === key && committed !== null) announceHookResults(node, path, committed.image);
  }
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
