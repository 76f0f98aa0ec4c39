/**
 * Tracks the hook state of each path: pending `after` hooks, the version that `check` rejected, and recent hook
 * results.
 *
 * The hook state is persisted in `NAME.hook` before a version becomes visible, so that a restart reruns interrupted
 * hooks but not finished ones.
 */
import { hasHookStarted, hookSettingsAt, isHookStateLoaded } from "../../state/releases/hooks.ts";
import { canaryOf } from "../canary/commit-gate.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import { type DirectoryConfig, directoryAt } from "../../../boundary/config.ts";
import {
  commitStatusOf,
  type Download,
  downloadLocationOf,
  incomingVersionOf,
} from "../../../block-scheduling/download-state.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { type NodeState, type PendingOperation, requestDisk } from "../../state/node-state.ts";
import {
  type PendingAfterHook,
  type PersistedHookState,
  EMPTY_HOOK_STATE,
  isEmptyHookState,
} from "../../../core/wire/files/hook-file.ts";
import {
  CHECK_CHANGED,
  CHECK_REFUSED,
  type HookOutcome,
  type HookReport,
} from "../../../core/model/hook-report.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { buildHookRecordOf, hookRecordOf } from "../../state/releases/hook-record.ts";
import { expectedVersionAt, servedVersionAt } from "../../state/path-state.ts";
import { isRollbackAt } from "./rollbacks.ts";
import { hookStateForRepair, repairRecordsOf, withRepairHook } from "./repair-hooks.ts";
import type { OldTreeFate } from "../../../storage/disk-results.ts";

/**
 * Returns the hook state to persist before a commit, or null if none. It keeps the live version's pending hook and its
 * failure, in case the commit fails.
 *
 * @param oldTree what the commit has found at the path, once that is known
 */
export function hookStateForCommit(
  node: NodeState,
  download: Download,
  oldTree: OldTreeFate = "hidden",
): PersistedHookState | null {
  const { path } = download;
  const pending = incomingVersionOf(download);
  const before = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const committed = expectedVersionAt(node, path);
  const { timestamp, image } = pending;
  const stillPending = before.owed.filter((each) => isSameOrResigned(committed, each));
  const isSameImage = committed?.image === image;
  const replaced = committed?.image ?? null;
  const isNew = replaced !== image;
  const hasHook = hookSettingsAt(node, path).after !== null;
  // The hook runs once for each release. If it has not succeeded yet, a later image of the release takes it over.
  const isSameRelease = committed !== null && !isSameImage && releaseIdOf(committed) === releaseIdOf(pending);
  const isSettled =
    stillPending.length === 0 &&
    before.failed === null &&
    before.stale === undefined &&
    oldTree === "hidden" &&
    servedVersionAt(node, path) !== null;
  const needsHook = isNew && hasHook && !(isSameRelease && isSettled);
  const lastRun = before.notified === undefined || before.notified === image ? replaced : before.notified;
  // If the previous version's `after` hook has not started, it is skipped. The new version's hook must then also be
  // given the files that the skipped version changed.
  const skipped = stillPending.find((each) => !hasStarted(node, path, each));
  // Choose the image against which changed files are listed. When rolling back a version whose hook was skipped, use
  // that version: applications have seen it, and the list would otherwise be empty.
  const old = skipped === undefined || skipped.old === image ? lastRun : skipped.old;
  const pendingHooks = needsHook
    ? [...stillPending, { timestamp, image, old, ...buildHookRecordOf(node, path, releaseIdOf(pending)) }]
    : stillPending;
  // Keep the record of the version that `check` rejected if the incoming version is older than it.
  const isOlder = before.refused !== null && compareVersions(pending, before.refused) < 0;
  const refused = isOlder ? before.refused : null;
  const notified = hasHook && !needsHook && lastRun !== image ? lastRun : null;
  const hasLiveVersionFailed = !isSameImage && before.failed?.image === committed?.image;
  // The result of the new version's hook later overwrites the failure on the disk.
  const keepsFailure = !isNew || (needsHook && hasLiveVersionFailed);
  const hookState = {
    owed: pendingHooks,
    refused,
    failed: keepsFailure ? before.failed : null,
    ...(notified && { notified }),
    // A hook that has not started yet will find the repaired tree.
    ...(isSameImage &&
      hasHook &&
      (skipped ? repairRecordsOf(before) : hookStateForRepair(node, path, pending, stillPending))),
  };
  return isEmptyHookState(hookState) && isEmptyHookState(before) ? null : hookState;
}

/** Returns true if a run of the hook makes another pending one unnecessary. */
export function coversHook(run: PendingAfterHook, other: PendingAfterHook): boolean {
  return (
    isSameOrResigned(run, other) &&
    (other.repair ?? 0) <= (run.repair ?? 0) &&
    (run.repair === undefined) === (other.repair === undefined)
  );
}

/** Queues the pending `after` hooks of the live version, unless they are already queued or running. */
export function queuePendingHooks(
  node: NodeState,
  path: VPath,
  live: VersionRank | null,
  isRollback = false,
): void {
  const { hooks } = node;
  const owed = hooks.persisted.get(path)?.owed.filter((each) => isSameOrResigned(live, each)) ?? [];
  if (owed.length === 0) return;
  const firstRun = owed.findLast(({ repair }) => repair === undefined);
  const afterRepair = owed.findLast(({ repair }) => repair !== undefined);
  const jobs = [...hooks.queue, ...hooks.running.flatMap(({ job, isCancelled }) => (isCancelled ? [] : job))];
  for (const each of [firstRun, afterRepair])
    if (
      each !== undefined &&
      !jobs.some((job) => job.kind === "after" && job.path === path && coversHook(job, each))
    )
      hooks.queue.push({ kind: "after", path, ...each, ...(isRollback && { isRollback }) });
}

/** Drops the failure that `hookStateForCommit` has kept, if the commit has made another version live. */
export function withoutReplacedFailure(
  hookState: PersistedHookState,
  live: Pick<VersionRank, "image"> | null,
): PersistedHookState {
  const isReplaced =
    hookState.failed?.image !== live?.image && hookState.owed.some(({ image }) => image === live?.image);
  return isReplaced ? { ...hookState, failed: null } : hookState;
}

function hasStarted({ hooks }: NodeState, path: VPath, pendingHook: PendingAfterHook): boolean {
  return hooks.running.some(
    (each) =>
      each.job.kind === "after" &&
      each.job.path === path &&
      hasHookStarted(each) &&
      coversHook(each.job, pendingHook),
  );
}

/** Returns true if a complete tree must wait for a `check` hook or a canary step. A repair needs neither. */
export function mustHoldBeforeCommit(node: NodeState, { path, pending }: Download): boolean {
  // Wait until the stored hook state has been read, because this version's commit would overwrite it.
  if (!isHookStateLoaded(node, path)) return true;
  if (expectedVersionAt(node, path)?.image === pending.image) return false;
  return hookSettingsAt(node, path).check !== null || canaryOf(node, path, pending) !== null;
}

/** Queues the `check` hook for a download whose tree is complete. */
export function queueCheckHook({ hooks }: NodeState, { path, pending }: Download): void {
  hooks.queue.push({ kind: "check", path, stage: pending.stage });
}

/** Queues the `after` hook for a newly committed version, with the result of `hookStateForCommit`. */
export function queueAfterHook(
  node: NodeState,
  download: Download,
  hookState: PersistedHookState | null,
): void {
  const { hooks } = node;
  const { path, pending } = download;
  hooks.awaitedRepairs.delete(path);
  if (hookState === null) return;
  cacheHookState(node, path, withoutReplacedFailure(hookState, pending));
  // Drop the queued `after` hooks of replaced versions. If such a version is restored later, it gets a new hook with
  // the correct previous version.
  for (const each of hooks.queue.splice(0))
    if (each.kind !== "after" || each.path !== path || each.image === pending.image) hooks.queue.push(each);
  queuePendingHooks(node, path, pending, isRollbackAt(node, path, pending));
}

/** Persists a path's hook state. `target.stage` names the download that `check` rejected, and is null for `after`. */
export function persistHookState(
  node: NodeState,
  target: Omit<Extract<PendingOperation, { kind: "hook_marked" }>, "kind">,
  hookState: PersistedHookState,
  { root }: DirectoryConfig,
): void {
  const location = { path: target.path, root };
  // If a commit is running, this write will overwrite the hook state that the commit writes, so it must include the new
  // version's pending `after` hook.
  const download = node.downloads.running.get(target.path);
  const next =
    download === undefined || commitStatusOf(download) === null ? null : hookStateForCommit(node, download);
  const written = {
    ...hookState,
    owed: next?.owed ?? hookState.owed,
    ...(next?.notified && { notified: next.notified }),
    ...(next && repairRecordsOf(next)),
  };
  requestDisk(node, { kind: "hook_marked", ...target }, { kind: "put_mark", place: location, mark: written });
}

/** Reruns a failed or skipped `after` hook when its version is re-signed, since the cause may have been fixed. */
export function retryAfterHook(node: NodeState, path: VPath, { timestamp, image }: VersionRank): void {
  const hookState = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const { stale, ...others } = hookState;
  const { owed, failed } = hookState;
  const directory = directoryAt(node.config, path);
  const isEarlier = (each?: VersionRank | null): boolean =>
    each?.image === image && each.timestamp < timestamp;
  if (!(isEarlier(failed) || isEarlier(stale)) || directory === undefined) return;
  if (hookSettingsAt(node, path).after === null) return;
  const next =
    failed !== null && isEarlier(failed)
      ? { ...others, owed: [...owed, { timestamp, image, old: null, ...hookRecordOf(failed) }], failed: null }
      : { ...others, owed: withRepairHook(owed, { timestamp, image }) };
  cacheHookState(node, path, next);
  persistHookState(node, { path, image, stage: null }, next, directory);
  queuePendingHooks(node, path, { timestamp, image });
}

export function cacheHookState({ hooks }: NodeState, path: VPath, hookState: PersistedHookState): void {
  if (isEmptyHookState(hookState)) hooks.persisted.delete(path);
  else hooks.persisted.set(path, hookState);
}

/**
 * Number of hook reports kept per path. Clients may still be waiting for the result of a version that was quickly
 * replaced.
 */
export const REPORTS_MAX = 3;

export function storeHookReport(
  { hooks }: NodeState,
  path: VPath,
  { timestamp, image }: VersionRank,
  report: HookReport,
  rejectionReason: string | null = null,
): void {
  const others = (hooks.reports.get(path) ?? []).filter((each) => each.image !== image);
  hooks.reports.set(path, [{ timestamp, image, report, rejectionReason }, ...others].slice(0, REPORTS_MAX));
}

/** Discards the hook report of a removed image, since no client waits for it. Reports of rejected versions are kept. */
export function discardHookReport(
  { hooks }: NodeState,
  { path, version }: { readonly path: VPath; readonly version: VersionRank },
): void {
  const others = (hooks.reports.get(path) ?? []).filter(({ image }) => image !== version.image);
  if (others.length === 0) hooks.reports.delete(path);
  else hooks.reports.set(path, others);
}

/** Starts a scan for files that the `check` hook modified. Called however the hook ended. */
export function scanForModifications(node: NodeState, download: Download, outcome: HookOutcome | null): void {
  if (download.phase.kind !== "held") return;
  const { since } = download.phase;
  const { image, stage } = download.pending;
  const request = { kind: "find_written", place: downloadLocationOf(download), image, stage, since } as const;
  requestDisk(node, { kind: "hook_written", download, since, end: outcome }, request);
}

/** Returns the reason code for aborting a download that the `check` hook rejected or modified. */
export function checkRejectionReason({ phase }: Download): string {
  return phase.kind === "held" && phase.isTouched ? CHECK_CHANGED : CHECK_REFUSED;
}

/** Returns true if `version` is the given version, or the same image re-signed with a later timestamp. */
export function isSameOrResigned(version: VersionRank | null, pendingHook: VersionRank): boolean {
  return (
    version !== null && version.image === pendingHook.image && compareVersions(version, pendingHook) >= 0
  );
}
