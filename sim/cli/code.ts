/** What commands take from a finding. */
import type { Finding } from "../check/check.ts";
import { EXIT } from "./command.ts";

/** A failure in one word: the promise that was broken. */
export function codeOf({ trouble }: Pick<Finding, "trouble">): string | null {
  if (trouble === null) return null;
  return trouble.kind === "violation" ? trouble.failure.code : trouble.kind;
}

export function exitOf(finding: Finding | null | undefined): number {
  return finding?.trouble == null ? EXIT.ok : EXIT[finding.trouble.kind];
}

/** The reduced script, or the whole one where none is smaller. */
export function smallestIn({ trouble, script }: Finding): string {
  return (trouble?.kind === "violation" ? trouble.shrunk : null) ?? script;
}

/** Without its seed and its cluster, which cannot go. */
export function linesIn(script: string): number {
  return script.trimEnd().split("\n").length - 2;
}
