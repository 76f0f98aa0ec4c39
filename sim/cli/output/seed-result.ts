/** The summary of one run that is stored in result files. Its field names are part of the file format. */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { isLargeWorld } from "../../scenarios/generators/world-plan.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import type { ExtraKind } from "../commands/hunt-schedule.ts";
import { failureCodeOf } from "./failure-code.ts";
import { type ScriptLineCounts, countLineKinds } from "../coverage/script-line-coverage.ts";

const MEASUREMENT_FIELDS = [
  "digest",
  "steps",
  "time",
  "serverTime",
  "excused",
  "excuses",
  "convergedAfter",
] as const;
const COVERAGE_FIELDS = ["isValid", "marks", "faults", "cells", "own"] as const;
type CopiedFields = Pick<RunReport, (typeof MEASUREMENT_FIELDS)[number] | (typeof COVERAGE_FIELDS)[number]>;

export type SeedResult = CopiedFields & {
  readonly name: string;
  /** The failure message, or null if the run passed. */
  readonly trouble: string | null;
  /** The violated invariant, or `nondeterminism`. Absent if the run passed, and in files of earlier releases. */
  readonly code?: string;
  /**
   * How often each kind of script line occurred, and how often it had no effect. Absent in result files of earlier
   * releases.
   */
  readonly lines?: ScriptLineCounts;
  /** The exemptions that the run used. Absent in result files of earlier releases. */
  readonly exemptions?: readonly string[];
  /** True if the run was a regression script rather than a generated scenario. */
  readonly isKept?: true;
  /** Set for a generated script that the hunt ran in addition to its seeds. */
  readonly extra?: ExtraKind;
  /** True if the script has many servers and many lines. */
  readonly isLarge?: true;
};

export function toSeedResult(name: string, report: RunReport): SeedResult {
  const { defect } = report;
  const detail = defect?.kind === "violation" ? defect.failure.detail : "two runs differed";
  const copied = [...MEASUREMENT_FIELDS, ...COVERAGE_FIELDS]
    .filter((key) => key in report)
    .map((key) => [key, report[key]]);
  const lines = countLineKinds(report);
  const parsed = parseScript(report.script);
  const code = failureCodeOf(report);
  return {
    name,
    trouble: defect === null ? null : detail,
    ...(code === null ? {} : { code }),
    ...(Object.fromEntries(copied) as CopiedFields),
    lines,
    exemptions: report.exemptions,
    ...(parsed.ok && isLargeWorld(parsed.script) ? { isLarge: true } : {}),
  };
}
