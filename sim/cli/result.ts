/** The summary of one run that is stored in result files. Its field names are part of the file format. */
import type { Finding } from "../check/check.ts";
import { codeOf } from "./code.ts";
import { type LineCounts, lineCountsOf } from "./line-kinds.ts";

const COUNTED = ["digest", "steps", "time", "serverTime", "excused", "excuses", "convergedAfter"] as const;
const SEEN = ["isValid", "marks", "faults", "cells", "own"] as const;
type Copied = Pick<Finding, (typeof COUNTED)[number] | (typeof SEEN)[number]>;

export type Result = Copied & {
  readonly name: string;
  /** The failure message, or null if the run passed. */
  readonly trouble: string | null;
  /** The violated invariant, or `nondeterminism`. Absent if the run passed, and in files of earlier releases. */
  readonly code?: string;
  /** Script line counts by kind. Absent in files of earlier releases. */
  readonly lines?: LineCounts;
  /** True if the run was a regression script rather than a generated scenario. */
  readonly isKept?: true;
};

export function resultOf(name: string, finding: Finding): Result {
  const { trouble } = finding;
  const detail = trouble?.kind === "violation" ? trouble.failure.detail : "two runs differed";
  const copied = [...COUNTED, ...SEEN].filter((key) => key in finding).map((key) => [key, finding[key]]);
  const lines = lineCountsOf(finding);
  const code = codeOf(finding);
  return {
    name,
    trouble: trouble === null ? null : detail,
    ...(code === null ? {} : { code }),
    ...(Object.fromEntries(copied) as Copied),
    lines,
  };
}
