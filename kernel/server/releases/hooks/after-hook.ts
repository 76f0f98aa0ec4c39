/**
 * The `after` hook: runs once for each version that was committed and is still live, and again if a repair replaces its tree.
 *
 *   pending (persisted before the version becomes visible) -> hook runs -> result reported
 *
 * Only `failed` counts against a version. A failure after a repair is stored in `stale`, which no rollout or rollback reads.
 */
import { assert } from "../../../core/base/assert.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { HOOK_SUCCESS, type HookOutcome, EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { EMPTY_HOOK_STATE } from "../../../core/wire/files/hook-file.ts";
import type { HookHandler } from "./handler-interface.ts";
import {
  coversHook,
  isSameOrResigned,
  storeHookReport,
  persistHookState,
  cacheHookState,
} from "./persistent-state.ts";
import { type HookJob, hookReportOf } from "../../state/releases/hooks.ts";
import { announceHookResults } from "./report-results.ts";
import { updateHookProblem, describeHookOutcome } from "./report-failures.ts";
import {
  expectedVersionAt,
  isUnverifiedAt,
  pendingVersionAt,
  servedVersionAt,
} from "../../state/path-state.ts";
import { hookRecordOf } from "../../state/releases/hook-record.ts";
import { recordLateResult } from "../history/retained-versions.ts";
import { noteEndedHook } from "../../state/releases/services.ts";
import { repairRecordsOf } from "./repair-hooks.ts";

export const AFTER_HOOK_HANDLER: HookHandler<"after"> = {
  // If the tree was missing at startup, the hook stays pending. The commit that restores the tree queues it again.
  targetOf: (node, job) =>
    isSameOrResigned(servedVersionAt(node, job.path), job)
      ? { image: job.image, old: job.old, stage: null }
      : null,
  /** After a restart, the tree may be another version, or the repair that this hook follows may still have to switch it. */
  mustWait: (node, job) =>
    isUnverifiedAt(node, job.path) ||
    (job.repair !== undefined && pendingVersionAt(node, job.path)?.image === job.image),
  onFinish: finishAfterHook,
};

function finishAfterHook(node: NodeState, job: HookJob<"after">, outcome: HookOutcome | null): void {
  const { path, image, timestamp } = job;
  const succeeded = outcome === null || outcome.kind === "ok";
  const failure = succeeded ? null : { timestamp, image, why: describeHookOutcome(outcome) };
  const isRepair = job.repair !== undefined;
  const before = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const committed = expectedVersionAt(node, path);
  // A rollback's services may fail before the hook of the replaced version ends.
  const isLaterFailure =
    isSameOrResigned(committed, before.failed ?? job) && (before.failed?.timestamp ?? 0) > timestamp;
  const keepsFailure = isRepair || isLaterFailure;
  noteEndedHook(node.services, path);
  if (!isRepair) recordLateResult(node, job, outcome);
  if (outcome !== null) {
    const report = hookReportOf(node, path, image) ?? EMPTY_HOOK_REPORT;
    const { how, output } = succeeded ? HOOK_SUCCESS : outcome;
    if (!keepsFailure || before.failed?.image !== image)
      storeHookReport(node, path, job, { ...report, after: succeeded ? "done" : "failed", how, output });
    if (!succeeded) logEvent(node, "hook_failed", { hook: "after", path, image, how, output });
  }
  const hookState = {
    // Also forget the skipped hooks of replaced versions, which will never run.
    owed: before.owed.filter((each) => !coversHook(job, each) && isSameOrResigned(committed, each)),
    refused: before.refused,
    failed: keepsFailure ? before.failed : failure && { ...failure, ...hookRecordOf(job) },
    ...repairRecordsOf(before),
    ...(isRepair && committed?.image === image && failure && { stale: failure }),
  };
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "the hooks of a removed directory were discarded");
  cacheHookState(node, path, hookState);
  updateHookProblem(node, path);
  persistHookState(node, { path, image, stage: null }, hookState, directory);
  // Report a failed hook before its state is written to disk, because a rollback may replace the version before that
  // write completes.
  if (failure !== null) announceHookResults(node, path, image);
}
