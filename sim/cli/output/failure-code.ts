/** Extracts the failure code, the exit status and the smallest failing script from a run's report. */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { EXIT } from "../command-spec.ts";

/** Returns the code of the violated invariant, `nondeterminism`, or null if the run passed. */
export function failureCodeOf({ defect }: Pick<RunReport, "defect">): string | null {
  if (defect === null) return null;
  return defect.kind === "violation" ? defect.failure.code : defect.kind;
}

export function exitStatusOfRun(report: RunReport | null | undefined): number {
  return report?.defect == null ? EXIT.ok : EXIT[report.defect.kind];
}

/** Returns the shrunk script, or the original if it could not be shrunk. */
export function smallestScriptOf({ defect, script }: RunReport): string {
  return (defect?.kind === "violation" ? defect.shrunk : null) ?? script;
}

/** Counts the lines of a script, excluding the mandatory `seed` and `cluster` lines. */
export function countScriptLines(script: string): number {
  return script.trimEnd().split("\n").length - 2;
}
