/** The current problems that need an operator's attention, and which of them have been logged. */
import type { MonoMs, Now } from "../ids.ts";
import { type About, ByAbout } from "../about.ts";
import type { StartCheck } from "../storage/start-checks.ts";

export type ProblemsState = {
  readonly list: ByAbout<string>;
  readonly log: Telling;
  /** Expiry times of the problems that last only while they keep being observed. */
  readonly expiring: ByAbout<Sighting>;
  /** The findings that make up each `start:` problem. An entry is stale if its problem has been cleared. */
  readonly startFindings: Map<About, readonly StartFinding[]>;
};

/**
 * An issue found at startup. `check` tests whether it is fixed; it has failed `failures` times and runs again at
 * `dueAt`.
 */
export type StartFinding = {
  readonly text: string;
  readonly check: StartCheck | null;
  readonly failures: number;
  readonly dueAt: MonoMs;
};

/**
 * Lifetime of an expiring problem. `messageUntil` is when its current message expires, after which another cause may
 * replace it.
 */
export type Sighting = { readonly since: MonoMs; readonly until: MonoMs; readonly messageUntil: MonoMs };

/** Tracks which problems have been written to the log. */
export type Telling = {
  /** Problems that were raised, changed or cleared since they were last logged. */
  readonly changed: Set<About>;
  readonly logged: Map<About, Told>;
  /** Logged problems that were cleared but are not yet logged as resolved, oldest first. */
  readonly cleared: Map<About, MonoMs>;
};

type Told = {
  readonly since: Now;
  /** Messages already logged for this problem, with their numbers masked. */
  readonly texts: string[];
};

/** Maximum number of problems of one kind. */
const PROBLEMS_MAX = 1_000;

export function createProblems(): ProblemsState {
  return {
    list: new ByAbout(),
    log: { changed: new Set(), logged: new Map(), cleared: new Map() },
    expiring: new ByAbout(),
    startFindings: new Map(),
  };
}

/** Raises or updates a problem, or clears it if `what` is null. Changes are logged by `problems/telling.ts`. */
export function problem(
  { problems }: { readonly problems: ProblemsState },
  about: About,
  what: string | null,
): void {
  problems.expiring.delete(about);
  if (what === null) {
    if (!problems.list.delete(about)) return;
  } else if (problems.list.hasCapacityFor(about, PROBLEMS_MAX)) problems.list.set(about, what);
  else return;
  problems.log.changed.add(about);
}
