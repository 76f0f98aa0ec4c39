/**
 * Reports failed hooks to the operator. The problem lasts as long as a rejected version is newer than the live one, or
 * the live version's `after` hook has failed.
 */
import { getEntry } from "../../../reconciliation/catalog.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import type { HookOutcome } from "../../../core/model/hook-report.ts";
import type { VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { EMPTY_HOOK_STATE, type HookFailureRecord } from "../../../core/wire/files/hook-file.ts";

/** Maximum number of lines of hook output quoted in a problem message. The log and clients receive more lines. */
const OUTPUT_LINES_MAX = 2;
const OUTPUT_CHARACTERS_MAX = 300;

/** Updates the hook problem of a path. It is derived from the persisted hook state, so it survives a restart. */
export function updateHookProblem(node: NodeState, path: VPath): void {
  const { refused, failed } = node.hooks.persisted.get(path) ?? EMPTY_HOOK_STATE;
  const { committed } = getEntry(node.catalog, path);
  const isNewer = refused !== null && (committed === null || compareVersions(refused, committed) > 0);
  const isLive = failed !== null && failed.image === committed?.image;
  const messages = [
    ...(isNewer ? [checkRejectedMessage(refused)] : []),
    ...(isLive ? [describeFailure("the `after` hook failed for", failed)] : []),
  ];
  setProblem(node, `hooks of ${path}`, messages.length === 0 ? null : messages.join("; "));
}

export function checkRejectedMessage(refused: HookFailureRecord): string {
  return describeFailure("the `check` hook rejected", refused);
}

function describeFailure(what: string, { image, why }: HookFailureRecord): string {
  const detail = why === undefined ? "" : `: ${why}`;
  return `${what} ${image.slice(0, 8)}${detail}; deploy a corrected version, or fix the server and run \`ciruela release retry\``;
}

/** Summarises a hook's exit status and last output, for the problem text and the persisted hook state. */
export function describeHookOutcome({ how, output }: HookOutcome): string {
  // Quote more than the last line of the hook's output, because that line often says only that errors occurred.
  const last = output.trimEnd().split("\n").slice(-OUTPUT_LINES_MAX).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-OUTPUT_CHARACTERS_MAX)}`;
}
