/** Tests when a client repeats a survey or a read. */
import { expect, test } from "vitest";
import { classifyFailedRead, nextPageTimeoutMs } from "../../../../../kernel/client/survey/retry-rules.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";

test("a survey is repeated with twice the timeout only after timeouts without a response, and within its deadline", () => {
  const slow = { pageMs: 2_000, hasResponse: false, hasTimedOut: true };
  expect([2_000, 6_000, 7_000].map((spentMs) => nextPageTimeoutMs(slow, spentMs, 7_000))).toEqual([
    4_000,
    1_000,
    null,
  ]);
  expect(nextPageTimeoutMs(slow, 3_600_000, Infinity)).toBeNull();
  expect(nextPageTimeoutMs({ ...slow, hasResponse: true }, 2_000, 7_000)).toBeNull();
  expect(nextPageTimeoutMs({ ...slow, hasTimedOut: false }, 2_000, 7_000)).toBeNull();
});

test("a read is repeated only if a relay does not have the version, and at most three times", () => {
  const [holder, relay] = ["10.0.0.1:24783", "10.0.0.2:24783"] as [Address, Address];
  const relayed = { holders: [holder], sources: [relay] };
  expect([3, 4].map((reads) => classifyFailedRead("gone", reads, relayed))).toEqual(["retry", "not_relayed"]);
  expect(classifyFailedRead("nothing_there", 1, relayed)).toBe("retry");
  expect(classifyFailedRead("unreachable", 1, relayed)).toBe("final");
  expect(classifyFailedRead("gone", 1, { ...relayed, sources: [relay, holder] })).toBe("final");
});
