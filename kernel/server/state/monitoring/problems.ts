/** The current problems that need an operator's attention, and which of them have been logged. */
import type { Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import type { MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import { type ProblemSubject, ProblemMap } from "../../../boundary/status/problem-catalog.ts";
import type { StartCheck } from "../../../storage/recovery/startup-checks.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";

export type ProblemsState = {
  readonly list: ProblemMap<Problem>;
  readonly log: ProblemLogState;
  /** Expiry times of the problems that last only while they keep being observed. */
  readonly expiring: ProblemMap<ProblemExpiry>;
  /** The individual findings that make up each startup problem. */
  readonly startFindings: Map<ProblemSubject, readonly StartFinding[]>;
  /** For each path with a problem, the newest version that the server has failed to take. See `problems/failed-versions.ts`. */
  readonly failedVersions: Map<VPath, VersionRank>;
};

/**
 * An issue found at startup. `check` tests whether it is fixed; it has failed `failures` times and runs again at
 * `dueAt`.
 */
export type StartFinding = {
  readonly problem: Problem;
  readonly check: StartCheck | null;
  readonly failures: number;
  readonly dueAt: MonoMs;
};

/**
 * Lifetime of an expiring problem. `messageUntil` is when its current message expires, after which another cause may
 * replace it.
 */
export type ProblemExpiry = { readonly since: MonoMs; readonly until: MonoMs; readonly messageUntil: MonoMs };

/** Tracks which problems have been written to the log. */
export type ProblemLogState = {
  /** Problems that were raised, changed or cleared since they were last logged. */
  readonly changed: Set<ProblemSubject>;
  readonly logged: Map<ProblemSubject, LoggedProblem>;
  /** Logged problems that were cleared but are not yet logged as resolved, oldest first. */
  readonly cleared: Map<ProblemSubject, MonoMs>;
};

type LoggedProblem = {
  readonly since: Now;
  /** Messages already logged for this problem, with numbers replaced so that a changed count is not logged again. */
  readonly texts: string[];
};

/** Maximum number of simultaneous problems of one kind. */
const PROBLEMS_MAX = 1_000;

export function createProblemsState(): ProblemsState {
  return {
    list: new ProblemMap(),
    log: { changed: new Set(), logged: new Map(), cleared: new Map() },
    expiring: new ProblemMap(),
    startFindings: new Map(),
    failedVersions: new Map(),
  };
}

/** Raises or updates a problem, or clears it if `problem` is null. Changes are logged by `problems/logging.ts`. */
export function setProblem(
  { problems }: { readonly problems: ProblemsState },
  subject: ProblemSubject,
  problem: Problem | null,
): void {
  problems.expiring.delete(subject);
  if (problem === null) {
    problems.startFindings.delete(subject);
    if (!problems.list.delete(subject)) return;
  } else if (problems.list.hasCapacityFor(subject, PROBLEMS_MAX)) problems.list.set(subject, problem);
  else return;
  problems.log.changed.add(subject);
}

/** Replaces all problems whose subject starts with `prefix` by those that the caller has derived from state. */
export function replaceProblems(
  node: { readonly problems: ProblemsState },
  prefix: string,
  found: ReadonlyMap<ProblemSubject, Problem> = new Map(),
): void {
  for (const subject of node.problems.list.keys())
    if (subject.startsWith(prefix) && !found.has(subject)) setProblem(node, subject, null);
  for (const [subject, problem] of found) setProblem(node, subject, problem);
}
