/**
 * Repeats a scan for the directories that the disk did not let the server read: it may do so a moment later, and the next
 * scan would only come with the next start.
 *
 *   a look -> all was read: over
 *          -> not all of some keys -> a while later those once more -> ... -> over at the bound, with what there is
 *
 * Nothing of such a key is in use meanwhile, so that a later look finds all that an earlier one has left there.
 */
import type { MonoMs } from "../ids.ts";
import type { Inventory } from "../storage/request.ts";
import { keepAllIndexes } from "../chores/state.ts";
import { partOfRoot, tellStart } from "../problems/texts.ts";
import { SEEN } from "./state.ts";
import { type NodeState, trace } from "../node/state.ts";

/** Half a second, 1, 2 and 4 s after the one before: a disk that is mended by then needs no restart. */
export const SCANS_AGAIN_MAX = 4;
const AGAIN_MS = 500;

/** @param scans  how often it was looked at before */
export function againAt(node: NodeState, { unread }: Inventory, scans: number): MonoMs {
  const [first] = unread;
  if (first === undefined || scans >= SCANS_AGAIN_MAX) return SEEN;
  const ms = AGAIN_MS * 2 ** scans;
  trace(node, "looks_again", { what: first.what, ms });
  return (node.now.mono + ms) as MonoMs;
}

/** A later look takes the place of an earlier one; what that has set aside stays said. */
export function mergeScans(before: Inventory, after: Inventory): Inventory {
  const problems = [...new Set([...before.problems, ...after.problems])];
  const kept = (before.checks ?? []).filter(
    ({ what }) => before.problems.includes(what) && !after.problems.includes(what),
  );
  const checks = [...kept, ...(after.checks ?? [])];
  return { ...after, problems, checks, complete: before.complete && after.complete };
}

/** What the disk could not read or understand; a look that is over. */
export function tellFound(node: NodeState, { problems, unread, complete, checks = [] }: Inventory): void {
  if (!complete || unread.length > 0) keepAllIndexes(node.chores);
  const roots = node.config.directories.map(({ root }) => partOfRoot(root));
  const checked = new Set(checks.map(({ what }) => what));
  const unchecked = [...problems, ...unread.map(({ what }) => what)].filter((what) => !checked.has(what));
  for (const { what, check } of [...unchecked.map((text) => ({ what: text, check: null })), ...checks]) {
    const part = roots.find((each) => what.startsWith(`${each}: `)) ?? what.split(": ", 1)[0];
    tellStart(node, part ?? what, what, check);
  }
}
