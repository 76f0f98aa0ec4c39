/** Decides when a client repeats a survey, or a read of a version that a survey has found. */
import type { Address } from "../../core/model/ids.ts";
import { READ_RESPONSE_TIMEOUT_MS, type ReadErrorCode } from "../read/reader.ts";

/** If a relay is a load balancer, a later connection may reach a server that has the version. */
const RELAY_READS_MAX = 4;

type SurveyAttempt = {
  readonly pageMs: number;
  readonly hasResponse: boolean;
  readonly hasTimedOut: boolean;
};

/** Doubles the request timeout if no server responded and a request timed out. Returns null if the result is final. */
export function nextPageTimeoutMs(last: SurveyAttempt, spentMs: number, deadlineMs: number): number | null {
  const remainingMs = Math.min(READ_RESPONSE_TIMEOUT_MS, deadlineMs) - spentMs;
  return last.hasResponse || !last.hasTimedOut || remainingMs <= 0
    ? null
    : Math.min(2 * last.pageMs, remainingMs);
}

/** Classifies the latest of `reads` failed reads. Sources that are not holders are only their relays. */
export function classifyFailedRead(
  code: ReadErrorCode,
  reads: number,
  { holders, sources }: Readonly<Record<"holders" | "sources", readonly Address[]>>,
): "final" | "retry" | "not_relayed" {
  if (sources.some((each) => holders.includes(each)) || (code !== "gone" && code !== "nothing_there"))
    return "final";
  return reads < RELAY_READS_MAX ? "retry" : "not_relayed";
}
