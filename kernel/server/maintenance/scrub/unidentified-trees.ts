/**
 * Reports the trees that await their verification for long. The scrub must read all of a backup that was restored
 * without its modification times, and the server confirms none of those versions meanwhile.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { keyOf, type MonoMs } from "../../../core/model/ids.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { pathStateAt } from "../../state/path-state.ts";
import { unverifiedPaths } from "../../state/path-inventory.ts";

const SUBJECT = "verification of ";
const REPORT_DELAY_MS = 60_000;
/** Counting visits every unverified path. */
const RECOUNT_MS = 5_000;

export function noteUnidentifiedTrees({ scrub, now }: NodeState): void {
  scrub.reportAt ??= (now.mono + REPORT_DELAY_MS) as MonoMs;
}

/** Called once per gossip round. */
export function reportUnidentifiedTrees(node: NodeState): void {
  const { scrub, config, now } = node;
  if (scrub.reportAt === null || now.mono < scrub.reportAt) return;
  const counts = new Map<string, number>();
  // A tree that has failed its verification has a problem of its own.
  for (const path of unverifiedPaths(node))
    if (pathStateAt(node, path).kind === "unidentified")
      counts.set(keyOf(path), (counts.get(keyOf(path)) ?? 0) + 1);
  const problems = new Map<ProblemSubject, Problem>();
  for (const { key, root } of config.directories) {
    const count = counts.get(key);
    if (count !== undefined)
      problems.set(`${SUBJECT}${key}`, problemOf("trees_unverified", { place: root, count }));
  }
  replaceProblems(node, SUBJECT, problems);
  scrub.reportAt = problems.size === 0 ? null : ((now.mono + RECOUNT_MS) as MonoMs);
}
