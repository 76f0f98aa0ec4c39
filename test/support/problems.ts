/** Builds and reads the problems of a server, for tests that do not concern a particular code. */
import { type Problem, problemOf } from "../../kernel/boundary/status/problem-codes/catalog.ts";
import { parseProblem, type ReportedProblem } from "../../kernel/boundary/status/reported-problem.ts";
import type { NodeState } from "../../kernel/server/state/node-state.ts";

/** Returns a problem whose message is `what`. */
export function problemSaying(what: string): Problem {
  return problemOf("config_file", { detail: what });
}

/** Returns a problem as a client has it, after a server has reported it without a code. */
export function legacyProblem(about: string, what: string): ReportedProblem {
  return parseProblem({ about, what }) as ReportedProblem;
}

export function problemMessages({
  problems,
}: NodeState): readonly (readonly [about: string, what: string])[] {
  return Array.from(problems.list, ([about, { what }]) => [about, what]);
}
