/** Checks the `retain` settings, which come from the command line, the project file and the library. */
import { canListPattern, type RetainPolicy } from "../../../kernel/core/index/retain-manifest.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { findPatternMistake, type PatternMistake } from "./exclude-pattern.ts";

const PERIOD_MS_DEFAULT = 86_400_000;
const PATTERNS_MAX = 100;

export function findRetainPatternMistake(pattern: string): PatternMistake | null {
  const tooLong = { what: "is too long", remedy: "use at most 80 bytes, for example with a wildcard" };
  return findPatternMistake(pattern) ?? (canListPattern(pattern) ? null : tooLong);
}

/** Returns the policy, or null if no file is to be retained. The patterns have already been checked one by one. */
export function retainPolicyOf(
  patterns: readonly string[],
  periodMs: number | null,
): Result<RetainPolicy | null, "usage"> {
  const distinct = patterns.filter((pattern, at) => !patterns.includes(pattern, at + 1));
  if (distinct.length > PATTERNS_MAX)
    return errorResult(
      "usage",
      `--retain has more than ${PATTERNS_MAX} patterns: combine them with wildcards`,
    );
  if (distinct.length > 0) return okResult({ patterns: distinct, periodMs: periodMs ?? PERIOD_MS_DEFAULT });
  return periodMs === null
    ? okResult(null)
    : errorResult(
        "usage",
        "--retain-for has no effect without --retain: add the pattern of the files to retain, such as assets/**",
      );
}
