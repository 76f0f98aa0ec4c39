/** What is written down of one seed. */
import type { Finding } from "../check/check.ts";
import { codeOf } from "./code.ts";
import { type LineCounts, lineCountsOf } from "./line-kinds.ts";

const COUNTED = ["digest", "steps", "time", "serverTime", "excused", "excuses", "convergedAfter"] as const;
const SEEN = ["isValid", "marks", "faults", "cells", "own"] as const;
type Copied = Pick<Finding, (typeof COUNTED)[number] | (typeof SEEN)[number]>;

export type Result = Copied & {
  readonly name: string;
  readonly trouble: string | null;
  /** The violated invariant, or `nondeterminism`. Absent if the run passed, and in files of earlier releases. */
  readonly code?: string;
  /** Files of older versions lack it. */
  readonly lines?: LineCounts;
  /** Of a kept script, and not of what a seed has planned. */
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
