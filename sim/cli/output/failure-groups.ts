/**
 * Groups the failed runs of a hunt by the invariant that they violate, so that a long hunt yields a short list to analyse.
 *
 * One invariant can fail for several causes, so a group lists each of its runs with that run's own message.
 */
import type { SeedResult } from "./seed-result.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type FailureGroup = {
  /** The code of the violated invariant, or `nondeterminism`. */
  readonly code: string;
  /** The failed runs, ordered by number of events, because the shortest is usually the easiest to analyse. */
  readonly runs: readonly SeedResult[];
};

/** Stands in for the failure code in result files of earlier releases, which do not record it. */
const UNKNOWN_CODE = "unknown";

/** Groups failed runs by their failure code, with the largest group first. */
export function groupFailures(results: readonly SeedResult[]): readonly FailureGroup[] {
  const runsByCode = new Map<string, SeedResult[]>();
  for (const result of results) {
    if (result.trouble === null) continue;
    getOrCreate(runsByCode, result.code ?? UNKNOWN_CODE, () => []).push(result);
  }
  return [...runsByCode]
    .map(([code, runs]) => ({ code, runs: runs.toSorted((a, b) => a.steps - b.steps) }))
    .toSorted((a, b) => b.runs.length - a.runs.length || (a.code < b.code ? -1 : 1));
}

/** Formats the groups of failed runs. `shrinkCommandOf` returns the command that reduces a run to a minimal script. */
export function describeFailureGroups(
  groups: readonly FailureGroup[],
  shrinkCommandOf: (run: SeedResult) => string,
): string {
  const describeGroup = ({ code, runs }: FailureGroup): readonly string[] => [
    `${code}: ${runs.length} ${runs.length === 1 ? "run" : "runs"}`,
    ...runs.map((run) => `  ${summarizeFailure(run).replace(`: ${code}: `, ": ")}`),
    ...runs.slice(0, 1).map((run) => `  to reduce the shortest run: ${shrinkCommandOf(run)}`),
  ];
  return ["failures by invariant:", ...groups.flatMap(describeGroup)].join("\n");
}

/** Returns the name of a failed run and the first line of its message. */
export function summarizeFailure({ name, trouble }: SeedResult): string {
  return `${name}: ${trouble?.split("\n", 1)[0] ?? ""}`;
}
