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
  expect([null, 0, 25, 100].map(estimate)).toEqual([999_000, null, 3_000, null]);
  expect(estimateRemainingMs(meter, 2_000, 25)).toBe(1_000);
});

test("the estimate for an update does not grow when the client has sent the delta and the servers still replicate it", () => {
  const meter = createThroughputMeter();
  recordThroughputSample(meter, 0, 0 as MonoMs);
  for (let second = 1; second <= 10; second++)
    recordThroughputSample(meter, 100_000 + second, (second * 1_000) as MonoMs);
  expect(estimateRemainingMs(meter, 1_000_000_000, 50)).toBe(10_000);
});

test("the estimate follows servers that are slower than the client", () => {
  const meter = createThroughputMeter();
  for (let second = 0; second <= 10; second++)
    recordThroughputSample(meter, second * 3_000, (second * 1_000) as MonoMs);
  expect([40_000, 30_000].map((total) => estimateRemainingMs(meter, total, 25))).toEqual([30_000, 30_000]);
});
