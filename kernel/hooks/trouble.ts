/**
 * Reports failed hooks to the operator. The problem lasts as long as a rejected version is newer than the live one, or
 * the live version's `after` hook has failed.
 */
import { getEntry } from "../catalog/catalog.ts";
import { compareVersions } from "../catalog/version.ts";
import type { HookEnd } from "../hook-report.ts";
import type { VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { NO_MARK, type Trouble } from "../wire/hook-file.ts";

/** Number of lines of hook output included in a problem. The log and clients get more. */
const LINES_TOLD = 2;
const CHARACTERS_TOLD = 300;

/** Updates the hook problem of a path. It is derived from the persisted hook state, so it survives a restart. */
export function tellTrouble(node: NodeState, path: VPath): void {
  const { refused, failed } = node.hooks.persisted.get(path) ?? NO_MARK;
  const { committed } = getEntry(node.catalog, path);
  const isNewer = refused !== null && (committed === null || compareVersions(refused, committed) > 0);
  const isHere = failed !== null && failed.image === committed?.image;
  const what = [...(isNewer ? [refusedSentence(refused)] : []), ...(isHere ? [failedSentence(failed)] : [])];
  problem(node, `hooks of ${path}`, what.length === 0 ? null : what.join("; "));
}

export function refusedSentence({ image, why }: Trouble): string {
  const words = why === undefined ? "" : `: ${why}`;
  return `the \`check\` hook rejected ${image.slice(0, 8)}${words}; deploy a corrected version, or fix the server and run \`ciruela release retry\``;
}

function failedSentence({ image, why }: Trouble): string {
  const words = why === undefined ? "" : `: ${why}`;
  return `the \`after\` hook failed for ${image.slice(0, 8)}${words}; deploy a corrected version, or fix the server and run \`ciruela release retry\``;
}

/** Summarises a hook's exit status and last output, for the problem text and the persisted hook state. */
export function wordsOf({ how, output }: HookEnd): string {
  // Include more than one line, because the last line often says only that errors occurred.
  const last = output.trimEnd().split("\n").slice(-LINES_TOLD).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-CHARACTERS_TOLD)}`;
}
