/** Problems that an operator should know about, and what the log says of them. */
import type { MonoMs, Now } from "../ids.ts";
import { type About, ByAbout } from "../about.ts";
import type { StartCheck } from "../storage/start-checks.ts";

export type ProblemsState = {
  readonly list: ByAbout<string>;
  readonly telling: Telling;
  /** Of the problems those that last as long as they are seen. */
  readonly sightings: ByAbout<Sighting>;
  /** The findings that each `start:` problem consists of. An entry whose problem has ended is stale. */
  readonly startFindings: Map<About, readonly StartFinding[]>;
};

/** `check` detects that the cause is gone. It has failed `failures` times, and runs again at `dueAt`. */
export type StartFinding = {
  readonly text: string;
  readonly check: StartCheck | null;
  readonly failures: number;
  readonly dueAt: MonoMs;
};

/** `toldUntil`: of several things that are one problem, how long the one that is told counts as seen. */
export type Sighting = { readonly since: MonoMs; readonly until: MonoMs; readonly toldUntil: MonoMs };

/** Problems in the log. */
export type Telling = {
  /** Problems that have come, changed or gone since the log was told last. */
  readonly changed: Set<About>;
  readonly told: Map<About, Told>;
  /** Of those told the ones that are gone, in the order in which they went. */
  readonly gone: Map<About, MonoMs>;
};

type Told = {
  readonly since: Now;
  /** Without their numbers. */
  readonly texts: string[];
};

/** Of one kind. */
const PROBLEMS_MAX = 1_000;

export function createProblems(): ProblemsState {
  return {
    list: new ByAbout(),
    telling: { changed: new Set(), told: new Map(), gone: new Map() },
    sightings: new ByAbout(),
    startFindings: new Map(),
  };
}

/** It lasts until it is ended with null. The log hears of both, from `telling.ts`. */
export function problem(
  { problems }: { readonly problems: ProblemsState },
  about: About,
  what: string | null,
): void {
  problems.sightings.delete(about);
  if (what === null) {
    if (!problems.list.delete(about)) return;
  } else if (problems.list.hasPlace(about, PROBLEMS_MAX)) problems.list.set(about, what);
  else return;
  problems.telling.changed.add(about);
}
