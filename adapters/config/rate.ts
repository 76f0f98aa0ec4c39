/** Parses a bandwidth limit in bytes per second. `10MB`, `10M` and `10_000k` are equal, and `10MiB` is 1024-based. */
import { type Result, accepted, refused } from "../../kernel/result.ts";
import { parseSize } from "./size.ts";

/** Three blocks per second. At a lower rate, requests between servers would time out. */
const RATE_MIN = 100_000;

export type RateRefusal = "bad_rate";

export function parseRate(text: string): Result<number, RateRefusal> {
  const size = parseSize(text.replace(/([kKMG]i?)B$/, "$1").replace(/K(i?)$/, "k$1"));
  if (!size.ok) return refused("bad_rate", "use bytes per second, such as 10MB or 500kB");
  if (size.value >= RATE_MIN) return accepted(size.value);
  return refused("bad_rate", "use at least 100kB, or remove the option for no limit");
}
