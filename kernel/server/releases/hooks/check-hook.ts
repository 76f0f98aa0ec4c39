/**
 * The `check` hook: inspects the complete tree of a version before it is committed, and may reject it.
 *
 *   download complete -> hook runs -> commit
 *                                 \-> rejection persisted -> download aborted
 */
import { canaryAllowsCommit } from "../canary/commit-gate.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import {
  CHECK_FAILED,
  CHECK_REFUSED,
  type HookOutcome,
  EMPTY_HOOK_REPORT,
} from "../../../core/model/hook-report.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { EMPTY_HOOK_STATE } from "../../../core/wire/files/hook-file.ts";
import type { HookHandler } from "./handler-interface.ts";
import {
  scanForModifications,
  storeHookReport,
  persistHookState,
  checkRejectionReason,
  cacheHookState,
} from "./persistent-state.ts";
import { type HookJob, isRejectedByCheck } from "../../state/releases/hooks.ts";
import { gossipRejections } from "./report-results.ts";
import { describeHookOutcome, updateHookProblem } from "./report-failures.ts";
import { commitHeldDownload } from "../../../block-scheduling/stage-lifecycle.ts";
import { runScheduler } from "../../replication/downloads/downloads.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

export const CHECK_HOOK_HANDLER: HookHandler<"check"> = {
  targetOf(node, job) {
    const image = downloadAwaitingCheck(node, job)?.pending.image;
    const old = expectedVersionAt(node, job.path)?.image ?? null;
    return image === undefined ? null : { image, old, stage: job.stage };
  },
  /** In a canary release, the `check` hook waits until the servers in earlier steps have succeeded. */
  mustWait(node, job) {
    const download = downloadAwaitingCheck(node, job);
    return (
      download !== null && !isRepair(node, download) && !canaryAllowsCommit(node, job.path, download.pending)
    );
  },
  tryResolve(node, job) {
    const download = downloadAwaitingCheck(node, job);
    if (download === null) return false;
    if (isRepair(node, download)) proceedToCommit(node, download);
    else if (isRejectedByCheck(node, job.path, download.pending))
      abortCheckedDownload(node, download, CHECK_REFUSED);
    else return false;
    return true;
  },
  onStart(node, job) {
    const download = downloadAwaitingCheck(node, job);
    if (download?.phase.kind === "held") download.phase = { ...download.phase, isTouched: true };
  },
  onFinish(node, job, outcome) {
    const download = downloadAwaitingCheck(node, job);
    if (download === null) return;
    if (outcome === null) proceedToCommit(node, download);
    else scanForModifications(node, download, outcome); // `tamper-check.ts` then calls `finishCheckHook`
  },
};

/** A repair is held only until the directory's hook state has been read. */
function isRepair(node: NodeState, { path, pending }: Download): boolean {
  return expectedVersionAt(node, path)?.image === pending.image;
}

/** Returns the download that is waiting for this `check` hook, or null if it has ended. */
export function downloadAwaitingCheck(
  { downloads }: NodeState,
  { path, stage }: Omit<HookJob<"check">, "kind">,
): Download | null {
  const download = downloads.running.get(path);
  return download?.phase.kind === "held" && download.pending.stage === stage ? download : null;
}

export function finishCheckHook(node: NodeState, download: Download, outcome: HookOutcome): void {
  const { path, pending, directory } = download;
  const { timestamp, image, stage } = pending;
  const { kind, how, output } = outcome;
  if (kind === "ok") {
    storeHookReport(node, path, pending, { ...EMPTY_HOOK_REPORT, check: "passed" });
    return proceedToCommit(node, download);
  }
  const reason = kind === "failed" ? CHECK_FAILED : checkRejectionReason(download);
  storeHookReport(node, path, pending, { ...EMPTY_HOOK_REPORT, check: "refused", how, output }, reason);
  logEvent(node, "hook_failed", { hook: "check", path, image, how, output });
  const derived = download.release?.isDerived === true && ({ derived: true } as const);
  const refused = { timestamp, image, why: describeHookOutcome(outcome), ...derived };
  updateHookProblem(node, path, refused);
  // The hook did not run to completion. That may be transient, so the version is retried when a peer offers it again.
  if (kind === "failed") return abortCheckedDownload(node, download, reason);
  const hookState = { ...(node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE), refused };
  if (download.phase.kind === "held") download.phase = { ...download.phase, rejection: reason };
  cacheHookState(node, path, hookState);
  persistHookState(node, { path, image, stage }, hookState, directory);
}

function proceedToCommit(node: NodeState, download: Download): void {
  runScheduler(node, (view) => commitHeldDownload(download, view));
}

export function abortCheckedDownload(node: NodeState, download: Download, reason: string): void {
  emitDomainEvent<"given_up">(node, { kind: "given_up", download, reason });
  gossipRejections(node, download.path);
}
