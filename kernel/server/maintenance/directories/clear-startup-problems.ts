/**
 * Clears startup problems whose cause has been fixed, without a restart.
 *
 * A startup finding may have a check (`recovery/startup-checks.ts`), which is retried with backoff until it succeeds. Only
 * one check runs at a time. A finding without a check concerns a single image, and is cleared when that image is stored
 * or removed.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { nextRetryAt } from "../gc/delete-queue.ts";
import { keyOf, type MonoMs } from "../../../core/model/ids.ts";
import { requestDisk, type NodeState } from "../../state/node-state.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import type { StartFinding } from "../../state/monitoring/problems.ts";
import { setStartFindings } from "../../monitoring/problems/image-problems.ts";
import { type StartCheck } from "../../../storage/recovery/startup-checks.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { incompleteScanAt } from "../../state/maintenance/directories.ts";

/**
 * Starts checking whether the cause of a startup problem has been fixed, if such a check is due. Called once per gossip
 * round, and after each check.
 */
export function recheckStartupProblems(node: NodeState): void {
  const { startFindings } = node.problems;
  if (startFindings.size === 0 || node.directories.isChecking || node.runtime.phase !== "running") return;
  for (const findings of startFindings.values()) {
    const check = findings.find((each) => each.check !== null && each.dueAt <= node.now.mono)?.check;
    if (check == null) continue;
    node.directories.isChecking = true;
    const tag = nextUint32(node.runtime.prng).toString(16);
    return requestDisk(node, { kind: "check_start", check }, { kind: "check_start", check, tag });
  }
}

/**
 * Handles the result of re-checking a startup problem. Clears all findings that depend on this check if it passed, and
 * otherwise schedules a retry.
 */
export function handleStartupCheck(node: NodeState, check: StartCheck, result: DiskResult): void {
  node.directories.isChecking = false;
  const id = JSON.stringify(check);
  const isChecked = (finding: StartFinding): boolean =>
    finding.check?.kind === check.kind && JSON.stringify(finding.check) === id;
  const isAwaitingRescan = result.ok && requestRescan(node, check);
  const update = (finding: StartFinding): readonly StartFinding[] => {
    if (!isChecked(finding)) return [finding];
    if (isAwaitingRescan) return [{ ...finding, dueAt: Infinity as MonoMs }];
    if (result.ok && check.kind === "unpinned") {
      const problem = problemOf("foreign_files_kept", { place: finding.problem.fields.place ?? "" });
      return [{ problem, check: { ...check, kind: "removed" }, failures: 0, dueAt: node.now.mono }];
    }
    if (result.ok) return [];
    const problem =
      check.kind === "leftover"
        ? problemOf("leftover_undeletable", { error: result.code, detail: result.detail })
        : finding.problem;
    return [
      { problem, check, failures: finding.failures + 1, dueAt: nextRetryAt(finding.failures + 1, node.now) },
    ];
  };
  for (const [subject, findings] of node.problems.startFindings)
    if (findings.some(isChecked)) setStartFindings(node, subject, findings.flatMap(update));
  recheckStartupProblems(node);
}

/**
 * Requests a rescan of a directory that has become readable. Until then its images are missing from the catalog, so the
 * problem stays.
 */
function requestRescan({ directories }: NodeState, check: StartCheck): boolean {
  if (check.kind !== "readable") return false;
  const state = directories.states.get(keyOf(check.base));
  if (state?.kind === "partly_read")
    directories.states.set(keyOf(check.base), { ...state, isReadable: true });
  return incompleteScanAt(directories, check.base) !== null;
}
