/** Extracts the failure code, the exit status and the smallest failing script from a run's report. */
import type { Finding } from "../check/check.ts";
import { EXIT } from "./command.ts";

/** Returns the code of the violated invariant, `nondeterminism`, or null if the run passed. */
export function codeOf({ trouble }: Pick<Finding, "trouble">): string | null {
  if (trouble === null) return null;
  return trouble.kind === "violation" ? trouble.failure.code : trouble.kind;
}

export function exitOf(finding: Finding | null | undefined): number {
  return finding?.trouble == null ? EXIT.ok : EXIT[finding.trouble.kind];
}

/** Returns the shrunk script, or the original if it could not be shrunk. */
export function smallestIn({ trouble, script }: Finding): string {
  return (trouble?.kind === "violation" ? trouble.shrunk : null) ?? script;
}

/** Counts the lines of a script, excluding the mandatory `seed` and `cluster` lines. */
export function linesIn(script: string): number {
  return script.trimEnd().split("\n").length - 2;
}
