/**
 * Parses durations in the grammar of humantime 1.1.1: one or more NUMBER UNIT pairs, with optional spaces. The whole
 * text must match. Existing libraries read "2 days 10 parsecs" as two days, and a wrong retention time deletes data.
 */
import { type Result, okResult, errorResult } from "../../kernel/core/base/result.ts";

const NANOSECONDS_PER_UNIT: ReadonlyMap<string, bigint> = new Map(
  (
    [
      ["nanos nsec ns", 1n],
      ["usec us", 1_000n],
      ["millis msec ms", 1_000_000n],
      ["seconds second secs sec s", 1_000_000_000n],
      ["minutes minute mins min m", 60_000_000_000n],
      ["hours hour hrs hr h", 3_600_000_000_000n],
      ["days day d", 86_400_000_000_000n],
      ["weeks week w", 604_800_000_000_000n],
      ["months month M", 2_630_016_000_000_000n],
      ["years year y", 31_557_600_000_000_000n],
    ] as const
  ).flatMap(([spellings, size]) => spellings.split(" ").map((spelling) => [spelling, size] as const)),
);

const DIGITS_MAX = 20; // No 64-bit count of nanoseconds has more digits.
const FORMAT_HINT = 'use a number and a unit, such as "2 days" or "1h 30min"';

export type DurationError = "bad_duration";

/** Returns the duration, rounded down to milliseconds. On failure, `detail` tells the user how to fix the value. */
export function parseDuration(text: string): Result<number, DurationError> {
  const pair = /\s*([0-9]+)\s*([A-Za-z]+)\s*/y;
  let sum = 0n;
  let at = 0;
  while (at < text.length) {
    pair.lastIndex = at;
    const match = pair.exec(text);
    if (match === null) return errorResult("bad_duration", FORMAT_HINT);
    const [all, digits = "", unit = ""] = match;
    const size = NANOSECONDS_PER_UNIT.get(unit);
    if (size === undefined) {
      return errorResult(
        "bad_duration",
        `"${unit.slice(0, 20)}" is not a unit; use ms, s, min, h, days or weeks`,
      );
    }
    if (digits.length > DIGITS_MAX) return errorResult("bad_duration", "use a smaller number");
    sum += BigInt(digits) * size;
    at += all.length;
  }
  if (at === 0) return errorResult("bad_duration", FORMAT_HINT);
  const ms = sum / 1_000_000n;
  if (ms > BigInt(Number.MAX_SAFE_INTEGER)) return errorResult("bad_duration", "use a smaller number");
  return okResult(Number(ms));
}
