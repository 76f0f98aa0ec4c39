/** What the operator is told of commands that did not succeed: as long as the server lacks a version for it, or shows the one that failed. */
import { getEntry } from "../catalog/catalog.ts";
import { compareVersions } from "../catalog/version.ts";
import type { HookEnd } from "../hook-report.ts";
import type { VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { NO_MARK, type Trouble } from "../wire/hook-file.ts";

/** Of what a command has printed, in a problem; the log and clients have more. */
const LINES_TOLD = 2;
const CHARACTERS_TOLD = 300;

/** By what is written down, so that a restart tells the same. */
export function tellTrouble(node: NodeState, path: VPath): void {
  const { refused, failed } = node.hooks.marks.get(path) ?? NO_MARK;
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

/** How a command has ended, for a problem and a mark. */
export function wordsOf({ how, output }: HookEnd): string {
  // The last line alone often says only that there were mistakes.
  const last = output.trimEnd().split("\n").slice(-LINES_TOLD).join("; ");
  return last === "" ? how : `${how}: ${last.slice(-CHARACTERS_TOLD)}`;
}
