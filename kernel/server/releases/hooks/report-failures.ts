/**
 * Reports failed hooks to the operator. The problem lasts as long as a rejected version is newer than the live one, or
 * the live version's `after` hook has failed. It ends when the path is deleted or expires.
 */
import {
  type Problem,
  problemOf,
  withFurtherFaults,
} from "../../../boundary/status/problem-codes/catalog.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import { parentOf, type VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { EMPTY_HOOK_STATE, type HookFailureRecord } from "../../../core/wire/files/hook-file.ts";
import { reportExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import { deletionTimeOf } from "../../records/removal-rules.ts";
import { invalidateReconciledBase } from "../../state/replication/anti-entropy.ts";
import { logAt } from "../../state/replication/records.ts";
import { expectedVersionAt } from "../../state/path-state.ts";

/** Maximum number of lines of hook output quoted in a problem message. The log and clients receive more lines. */
const OUTPUT_LINES_MAX = 2;
const OUTPUT_CHARACTERS_MAX = 300;

/** Derives the hook problem of a path from the persisted hook state, and a rejection that has not been persisted. */
export function updateHookProblem(node: NodeState, path: VPath, unsaved?: HookFailureRecord): void {
  const { refused, failed, stale } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const committed = expectedVersionAt(node, path);
  const isNewer = refused !== null && (committed === null || compareVersions(refused, committed) > 0);
  const isObsolete = isNewer && isRejectionObsolete(node, path, refused);
  const isLive = failed !== null && failed.image === committed?.image;
  const rejection = unsaved ?? (isNewer && !isObsolete ? refused : null);
  const [first, ...others] = [
    ...(rejection === null ? [] : [hookProblem("check_rejected", rejection)]),
    ...(isLive ? [hookProblem("after_failed", failed)] : []),
    ...(stale !== undefined && stale.image === committed?.image ? [repairProblem(stale)] : []),
  ];
  const further = others.map(({ what }) => what);
  setProblem(node, `hooks of ${path}`, first === undefined ? null : withFurtherFaults(first, further));
  const base = parentOf(path);
  if (isObsolete && base !== null) invalidateReconciledBase(node.antiEntropy, base); // for `reportRejectedOffer`
}

/**
 * Returns true if the path is empty, and was deleted or has expired since the rejected version was signed. Our own clock is
 * enough, because nothing is removed. Waiting for the clocks of peers would bring the problem back after each restart.
 */
export function isRejectionObsolete(node: NodeState, path: VPath, { timestamp }: VersionRank): boolean {
  const removals = logAt(node.records, path).removals.get(path);
  if (removals === undefined || expectedVersionAt(node, path) !== null) return false;
  return (
    timestamp <= (deletionTimeOf(node, path) ?? -1) ||
    removals.some(({ statement: { expires = Infinity } }) => timestamp <= expires && expires <= node.now.wall)
  );
}

/** Keeps reporting a rejection while a peer offers that version, because the path has then expired only on this server. */
export function reportRejectedOffer(node: NodeState, path: VPath): void {
  const { refused } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  if (refused !== null && isRejectionObsolete(node, path, refused))
    reportExpiringProblem(node, `hooks of ${path}`, hookProblem("check_rejected", refused));
}

function hookProblem(
  code: "check_rejected" | "after_failed",
  { image, why = "", derived }: HookFailureRecord,
): Problem {
  return problemOf(code, { image, interim: derived === true, detail: why });
}

function repairProblem({ image, why }: HookFailureRecord): Problem {
  return why === undefined
    ? problemOf("repair_without_hooks", { image })
    : problemOf("repair_hook_failed", { image, detail: why });
}

/** Summarises a hook's exit status and last output, for the problem text and the persisted hook state. */
export function describeHookOutcome({ how, output }: HookOutcome): string {
  // Quote more than the last line of the hook's output, because that line often says only that errors occurred.
  const last = output.trimEnd().split("\n").slice(-OUTPUT_LINES_MAX).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-OUTPUT_CHARACTERS_MAX)}`;
}
