/** Checks the `retain` settings, which come from the command line, the project file and the library. */
import { canListPattern } from "../../../kernel/core/index/retain-manifest.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { type PatternMistake, findPatternMistake } from "./exclude-pattern.ts";
import type { RetainOptions } from "../../../kernel/client/deployment/request.ts";

export const PERIOD_MS_DEFAULT = 86_400_000;
const PATTERNS_MAX = 100;

export function findRetainPatternMistake(pattern: string): PatternMistake | null {
  const tooLong = { what: "is too long", remedy: "use at most 80 bytes, for example with a wildcard" };
  if (/^(?:true|false|yes|no|on|off)$/i.test(pattern))
    return { what: "is a switch, and names no file", remedy: "name the files to retain, such as assets/**" };
  return findPatternMistake(pattern) ?? (canListPattern(pattern) ? null : tooLong);
}

/** Returns the options, or null if no file is to be retained. The patterns have already been checked one by one. */
export function parseRetention(
  patterns: readonly string[],
  periodMs: number | null,
  dropsRetained: boolean,
): Result<RetainOptions | null, "usage"> {
  const distinct = patterns.filter((pattern, at) => !patterns.includes(pattern, at + 1));
  if (distinct.length > PATTERNS_MAX)
    return errorResult(
      "usage",
      `--retain has more than ${PATTERNS_MAX} patterns: combine them with wildcards`,
    );
  const policy = { patterns: distinct, periodMs: periodMs ?? PERIOD_MS_DEFAULT };
  if (distinct.length > 0) return okResult({ policy, dropsRetained });
  return periodMs === null
    ? okResult(null)
    : errorResult(
        "usage",
        "--retain-for has no effect without --retain: add the pattern of the files to retain, such as assets/**",
      );
}
