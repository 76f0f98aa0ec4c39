/**
 * Reports failed hooks to the operator. The problem lasts as long as a rejected version is newer than the live one, or
 * the live version's `after` hook has failed. It ends when the path is deleted or expires.
 */
import { getEntry } from "../../../reconciliation/catalog.ts";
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

/** Maximum number of lines of hook output quoted in a problem message. The log and clients receive more lines. */
const OUTPUT_LINES_MAX = 2;
const OUTPUT_CHARACTERS_MAX = 300;

/** Derives the hook problem of a path from the persisted hook state, and a rejection that has not been persisted. */
export function updateHookProblem(node: NodeState, path: VPath, unsaved?: HookFailureRecord): void {
  const { refused, failed } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const { committed } = getEntry(node.catalog, path);
  const isNewer = refused !== null && (committed === null || compareVersions(refused, committed) > 0);
  const isObsolete = isNewer && isRejectionObsolete(node, path, refused);
  const isLive = failed !== null && failed.image === committed?.image;
  const rejection = unsaved ?? (isNewer && !isObsolete ? refused : null);
  const messages = [
    ...(rejection === null ? [] : [checkRejectedMessage(rejection)]),
    ...(isLive ? [describeFailure("the `after` hook failed for", failed)] : []),
  ];
  setProblem(node, `hooks of ${path}`, messages.length === 0 ? null : messages.join("; "));
  const base = parentOf(path);
  if (isObsolete && base !== null) invalidateReconciledBase(node.antiEntropy, base); // for `reportRejectedOffer`
}

/**
 * Returns true if the path is empty, and was deleted or has expired since the rejected version was signed. Our own clock is
 * enough, because nothing is removed. Waiting for the clocks of peers would bring the problem back after each restart.
 */
export function isRejectionObsolete(node: NodeState, path: VPath, { timestamp }: VersionRank): boolean {
  const removals = logAt(node.records, path).removals.get(path);
  if (removals === undefined || getEntry(node.catalog, path).committed !== null) return false;
  return (
    timestamp <= (deletionTimeOf(node, path) ?? -1) ||
    removals.some(({ statement: { expires = Infinity } }) => timestamp <= expires && expires <= node.now.wall)
  );
}

/** Keeps reporting a rejection while a peer offers that version, because the path has then expired only on this server. */
export function reportRejectedOffer(node: NodeState, path: VPath): void {
  const { refused } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  if (refused !== null && isRejectionObsolete(node, path, refused))
    reportExpiringProblem(node, `hooks of ${path}`, checkRejectedMessage(refused));
}

function checkRejectedMessage(refused: HookFailureRecord): string {
  return describeFailure("the `check` hook rejected", refused);
}

function describeFailure(what: string, { image, why, derived }: HookFailureRecord): string {
  const detail = why === undefined ? "" : `: ${why}`;
  // No server keeps a derived image for a retry.
  const retry = derived === true ? "" : ", or fix the server and run `ciruela release retry`";
  return `${what} ${image.slice(0, 8)}${detail}; deploy a corrected version${retry}`;
}

/** Summarises a hook's exit status and last output, for the problem text and the persisted hook state. */
export function describeHookOutcome({ how, output }: HookOutcome): string {
  // Quote more than the last line of the hook's output, because that line often says only that errors occurred.
  const last = output.trimEnd().split("\n").slice(-OUTPUT_LINES_MAX).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-OUTPUT_CHARACTERS_MAX)}`;
}
