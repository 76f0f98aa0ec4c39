/** What is written down of one seed. */
import type { Finding } from "../check/check.ts";
import { type LineCounts, lineCountsOf } from "./line-kinds.ts";

export type Result = Pick<
  Finding,
  | "digest"
  | "steps"
  | "time"
  | "serverTime"
  | "excused"
  | "excuses"
  | "convergedAfter"
  | "isValid"
  | "marks"
  | "faults"
  | "cells"
  | "own"
> & {
  readonly name: string;
  readonly trouble: string | null;
  /** Files of older versions lack it. */
  readonly lines?: LineCounts;
  /** Of a kept script, and not of what a seed has planned. */
  readonly isKept?: true;
};

export function resultOf(name: string, finding: Finding): Result {
  const { digest, steps, time, serverTime, excused, excuses, convergedAfter, isValid, marks, faults, cells } =
    finding;
  const trouble =
    finding.trouble === null
      ? null
      : finding.trouble.kind === "violation"
        ? finding.trouble.failure.detail
        : "two runs differed";
  return {
    name,
    trouble,
    digest,
    steps,
    time,
    serverTime,
    excused,
    excuses,
    convergedAfter,
    isValid,
    marks,
    faults,
    cells,
    lines: lineCountsOf(finding),
    ...(finding.own === undefined ? {} : { own: finding.own }),
  };
}
