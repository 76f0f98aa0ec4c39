/**
 * Reports the trees that await their verification for long. The scrub must read all of a backup that was restored
 * without its modification times, and the server confirms none of those versions meanwhile.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { keyOf, type MonoMs } from "../../../core/model/ids.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";

const SUBJECT = "verification of ";
const REPORT_DELAY_MS = 60_000;
/** Counting visits every path that has sparse metadata. */
const RECOUNT_MS = 5_000;

export function noteUnidentifiedTrees({ scrub, now }: NodeState): void {
  scrub.reportAt ??= (now.mono + REPORT_DELAY_MS) as MonoMs;
}

/** Called once per gossip round. */
export function reportUnidentifiedTrees(node: NodeState): void {
  const { scrub, catalog, config, now } = node;
  if (scrub.reportAt === null || now.mono < scrub.reportAt) return;
  const counts = new Map<string, number>();
  // A tree that has failed its verification has a problem of its own.
  for (const [path, { tree, isMissing }] of catalog.sparse)
    if (tree === "unidentified" && !isMissing && scrub.damaged.get(path)?.isDamaged !== true)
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
