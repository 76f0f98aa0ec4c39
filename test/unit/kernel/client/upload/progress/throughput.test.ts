/** Tests the uploader's estimate of the remaining upload time. */
import { expect, test } from "vitest";
import {
  createThroughputMeter,
  recordThroughputSample,
  estimateRemainingMs,
} from "../../../../../../kernel/client/upload/progress/throughput.ts";
import type { MonoMs } from "../../../../../../kernel/core/model/ids.ts";

test("estimates the remaining time from the percentage of new data that the servers report", () => {
  const meter = createThroughputMeter();
  recordThroughputSample(meter, 0, 0 as MonoMs);
  recordThroughputSample(meter, 1_000, 1_000 as MonoMs);
  const estimate = (percentOnServers: number | null): number | null =>
    estimateRemainingMs(meter, 1_000_000, percentOnServers);
  expect([null, 0, 25, 100].map(estimate)).toEqual([999_000, 100_000, 3_000, null]);
  expect(estimateRemainingMs(meter, 2_000, 25)).toBe(1_000);
});
