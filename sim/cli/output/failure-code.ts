/** Extracts the failure code, the exit status and the smallest failing script from a run's report. */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { EXIT } from "../command-spec.ts";

/** Returns the code of the violated invariant, `nondeterminism`, or null if the run passed. */
export function failureCodeOf({ trouble }: Pick<RunReport, "trouble">): string | null {
  if (trouble === null) return null;
  return trouble.kind === "violation" ? trouble.failure.code : trouble.kind;
}

export function exitStatusOfRun(report: RunReport | null | undefined): number {
  return report?.trouble == null ? EXIT.ok : EXIT[report.trouble.kind];
}

/** Returns the shrunk script, or the original if it could not be shrunk. */
export function smallestScriptOf({ trouble, script }: RunReport): string {
  return (trouble?.kind === "violation" ? trouble.shrunk : null) ?? script;
}

/** Counts the lines of a script, excluding the mandatory `seed` and `cluster` lines. */
export function countScriptLines(script: string): number {
  return script.trimEnd().split("\n").length - 2;
}
