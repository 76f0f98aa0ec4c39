/**
 * The `after` hook: runs once for each version that was committed and is still live.
 *
 *   pending (persisted before the version becomes visible) -> hook runs -> result reported
 */
import { assert } from "../../../core/base/assert.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import { type HookOutcome, EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import { type NodeState, logEvent, requestDisk } from "../../state/node-state.ts";
import { EMPTY_HOOK_STATE } from "../../../core/wire/files/hook-file.ts";
import type { HookHandler } from "./handler-interface.ts";
import { isSameOrResigned, storeHookReport, persistHookState, cacheHookState } from "./persistent-state.ts";
import { type HookJob, hookReportOf } from "../../state/releases/hooks.ts";
import { announceHookResults } from "./report-results.ts";
import { updateHookProblem, describeHookOutcome } from "./report-failures.ts";
import { heldVersionAt } from "../../state/copy-status.ts";
import { hookRecordOf } from "../../state/releases/hook-record.ts";
import { recordLateResult } from "../history/retained-versions.ts";

export const AFTER_HOOK_HANDLER: HookHandler<"after"> = {
  // If the tree was missing at startup, the hook stays pending. The commit that restores the tree queues it again.
  targetOf: (node, job) =>
    isSameOrResigned(heldVersionAt(node, job.path), job)
      ? { image: job.image, old: job.old, stage: null }
      : null,
  onFinish: finishAfterHook,
};

function finishAfterHook(node: NodeState, job: HookJob<"after">, outcome: HookOutcome | null): void {
  const { path, image, timestamp } = job;
  const succeeded = outcome === null || outcome.kind === "ok";
  const failed = succeeded
    ? null
    : { timestamp, image, why: describeHookOutcome(outcome), ...hookRecordOf(job) };
  recordLateResult(node, job, succeeded);
  if (outcome !== null) {
    const before = hookReportOf(node, path, image) ?? EMPTY_HOOK_REPORT;
    const { how, output } = succeeded ? { how: "", output: "" } : outcome;
    storeHookReport(node, path, job, { ...before, after: succeeded ? "done" : "failed", how, output });
    if (!succeeded) logEvent(node, "hook_failed", { hook: "after", path, image, how, output });
  }
  const { owed, refused } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  // Also forget the skipped hooks of replaced versions, which will never run.
  const { committed } = getEntry(node.catalog, path);
  const remaining = owed.filter((each) => !isSameOrResigned(job, each) && isSameOrResigned(committed, each));
  const hookState = { owed: remaining, refused, failed };
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "the hooks of a removed directory were discarded");
  if (outcome?.kind === "ok" && node.directories.linked.has(directory.root))
    requestDisk(
      node,
      { kind: "confirm_pin", path },
      { kind: "confirm_pin", place: { path, root: directory.root } },
    );
  cacheHookState(node, path, hookState);
  updateHookProblem(node, path);
  persistHookState(node, { path, image, stage: null }, hookState, directory);
  // Report a failed hook before its state is written to disk, because a rollback may replace the version before that
  // write completes.
  if (failed !== null) announceHookResults(node, path, image);
}
