/** Parses a bandwidth limit in bytes per second. `10MB`, `10M` and `10_000k` are equal, and `10MiB` is 1024-based. */
import { type Result, okResult, errorResult } from "../../../../kernel/core/base/result.ts";
import { parseSize } from "../../../config/integer.ts";

/**
 * The lowest bandwidth limit that we accept, about three blocks per second. At a lower rate, requests between servers
 * would time out.
 */
const BYTES_PER_SECOND_MIN = 100_000;

export type RateError = "bad_rate";

export function parseRate(text: string): Result<number, RateError> {
  const size = parseSize(text.replace(/([kKMG]i?)B$/, "$1").replace(/K(i?)$/, "k$1"));
  if (!size.ok) return errorResult("bad_rate", "use bytes per second, such as 10MB or 500kB");
  if (size.value >= BYTES_PER_SECOND_MIN) return okResult(size.value);
  return errorResult("bad_rate", "use at least 100kB, or remove the option for no limit");
}
