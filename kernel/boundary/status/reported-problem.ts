/** Parses a problem that another server reports. Clients and the dashboard share this, so both get codes from every release. */
import { asObject, type Fallible, INVALID } from "./json-values.ts";
import { parseLegacyProblem } from "./legacy-problems.ts";
import type { ProblemCode } from "./problem-codes/catalog.ts";
import { parseProblemFields, type ProblemFields } from "./problem-fields.ts";

export type ReportedProblem = {
  readonly about: string;
  /** Only for display. */
  readonly what: string;
  /** A later release may report a code that is not in our catalogue. */
  readonly code: string;
  readonly fields: Partial<ProblemFields>;
};

export const parseProblem: Fallible<ReportedProblem> = (value) => {
  const { about, what, code, fields } = asObject(value);
  if (typeof about !== "string" || typeof what !== "string") return INVALID;
  return typeof code === "string"
    ? { about, what, code, fields: parseProblemFields(fields) }
    : { about, what, ...parseLegacyProblem(about, what) };
};

export function hasCode(problem: ReportedProblem, code: ProblemCode): boolean {
  return problem.code === code;
}
