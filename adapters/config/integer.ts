/**
 * Parses integers as quire, the YAML library of 0.6.12, does: `_` between digits, the prefixes 0x, 0o and 0b, and the
 * suffixes k, M, G (powers of 1000) or ki, Mi, Gi (powers of 1024).
 */
import { type Result, okResult, errorResult } from "../../kernel/core/base/result.ts";

const FACTORS: ReadonlyMap<string, bigint> = new Map([
  ["", 1n],
  ["k", 1_000n],
  ["M", 1_000_000n],
  ["G", 1_000_000_000n],
  ["ki", 1_024n],
  ["Mi", 1_048_576n],
  ["Gi", 1_073_741_824n],
]);
const SIZE = /^\+?(0x[0-9A-Fa-f_]+|0o[0-7_]+|0b[01_]+|[0-9][0-9_]*)(ki|Mi|Gi|k|M|G)?$/;
const LENGTH_MAX = 80; // Enough for 53 binary digits with separators.

export type SizeError = "bad_integer";

export function parseSize(text: string): Result<number, SizeError> {
  const match = text.length <= LENGTH_MAX ? SIZE.exec(text) : null;
  const digits = match?.[1]?.replaceAll("_", "") ?? "";
  const factor = FACTORS.get(match?.[2] ?? "");
  if (match === null || factor === undefined || /^(0[xob])?$/.test(digits)) {
    return errorResult("bad_integer", "use a whole number, such as 2, 10_000, 0x10 or 4ki");
  }
  const value = BigInt(digits) * factor;
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) return errorResult("bad_integer", "use a smaller number");
  return okResult(Number(value));
}
