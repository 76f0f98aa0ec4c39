/**
 * Retries the scan of a directory that could not be read completely. The error may be transient, and otherwise the
 * directory would not be scanned again until the next restart.
 *
 *   scan -> everything was read: done
 *        -> read errors -> backoff -> scan again -> ... -> at the retry limit, serve the images that were found
 *
 * The directory is not served between attempts, so each scan finds everything that the previous one left there.
 */
import type { StartCheck } from "../../../storage/recovery/startup-checks.ts";
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { disableIndexGc } from "../../state/maintenance/gc.ts";
import {
  rootLabelOf,
  reportStartupFinding,
  reportStartupCause,
} from "../../monitoring/problems/image-problems.ts";
import { SCAN_FINISHED } from "../../state/maintenance/directories.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import type { DirectoryInventory } from "../../../storage/disk-results.ts";

/** Maximum number of scan retries. They follow after 0.5, 1, 2 and 4 s, so a brief disk failure needs no restart. */
const SCAN_RETRIES_MAX = 4;
const RETRY_INITIAL_MS = 500;

/**
 * Returns the time of the next scan attempt, or `SCAN_FINISHED` if none is needed. `scans` is the number of earlier attempts.
 */
export function nextScanAt(node: NodeState, { unread }: DirectoryInventory, scans: number): MonoMs {
  const [first] = unread;
  if (first === undefined || scans >= SCAN_RETRIES_MAX) return SCAN_FINISHED;
  const ms = RETRY_INITIAL_MS * 2 ** scans;
  logEvent(node, "looks_again", { what: first.what, ms });
  return (node.now.mono + ms) as MonoMs;
}

/**
 * Replaces an earlier scan result with a later one, but keeps the earlier problems, such as files that were set aside.
 */
export function mergeScans(before: DirectoryInventory, after: DirectoryInventory): DirectoryInventory {
  const problems = [...new Set([...before.problems, ...after.problems])];
  const earlierChecks = (before.checks ?? []).filter(
    ({ what }) => before.problems.includes(what) && !after.problems.includes(what),
  );
  const checks = [...earlierChecks, ...(after.checks ?? [])];
  return { ...after, problems, checks, complete: before.complete && after.complete };
}

/** Reports the unreadable or invalid files from a finished scan as startup problems. */
export function reportScanProblems(
  node: NodeState,
  { problems, unread, complete, checks = [] }: DirectoryInventory,
): void {
  if (!complete || unread.length > 0) disableIndexGc(node.gc);
  const roots = node.config.directories.map(({ root }) => rootLabelOf(root));
  const checked = new Set(checks.map(({ what }) => what));
  const unchecked = [...problems, ...unread.map(({ what }) => what)].filter((what) => !checked.has(what));
  const reportText = (what: string, check: StartCheck | null): void => {
    const label = roots.find((each) => what.startsWith(`${each}: `)) ?? what.split(": ", 1)[0] ?? what;
    const detail = what.slice(label.length + ": ".length) || what;
    reportStartupFinding(node, label, problemOf("state_unusable", { detail }), check);
  };
  for (const what of unchecked) reportText(what, null);
  for (const { what, check, cause } of checks) {
    if (cause === undefined) reportText(what, check);
    else reportStartupCause(node, cause, check);
  }
}
