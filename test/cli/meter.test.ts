/** Tests the uploader's estimate of the remaining upload time. */
import { expect, test } from "vitest";
import { createMeter, measure, remainingMs } from "../../kernel/client/uploader/meter.ts";
import type { MonoMs } from "../../kernel/ids.ts";

test("estimates the remaining time from the percentage of new data that the servers report", () => {
  const meter = createMeter();
  measure(meter, 0, 0 as MonoMs);
  measure(meter, 1_000, 1_000 as MonoMs);
  const left = (held: number | null): number | null => remainingMs(meter, 1_000_000, held);
  expect([null, 0, 25, 100].map(left)).toEqual([999_000, 100_000, 3_000, null]);
  expect(remainingMs(meter, 2_000, 25)).toBe(1_000);
});
