/** Tests the timestamps of commands that are dated at their start. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  finalTimestampOf,
  nextUploadTimestamp,
  rollbackTimestampOf,
} from "../../../../kernel/reconciliation/version-role.ts";

test("no step of one command looks like the cancellation or the final signature of another", async () => {
  const time = fc.integer({ min: 1_000, max: 1_020 });
  const step = fc.record({ startedAt: time, newest: time, role: fc.constantFrom("assets", "deploy") });
  const property = fc.property(step, step, (one, other) => {
    const [timestamp, rival] = [one, other].map((each) => nextUploadTimestamp(9_000, each.newest, each));
    expect(timestamp).toBeGreaterThan(finalTimestampOf({ timestamp: one.newest }));
    expect(timestamp).toBeLessThan(Math.max(one.startedAt, one.newest) + 12);
    expect(rival).not.toBe(rollbackTimestampOf({ timestamp }));
    if (one.role === "deploy") expect(rival).not.toBe(finalTimestampOf({ timestamp }));
  });
  await fc.assert(property, { seed: 1, numRuns: 300 });
});
