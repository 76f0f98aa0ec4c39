/** Tests that one `syncfs` replaces per-file syncs only where it gives the same guarantee. */
import { expect, test } from "vitest";
import { syncfsReportsErrors } from "../../../../../adapters/disk/linux/sync-file-system.ts";
import { type FsCall, FsFailure } from "../../../../../kernel/storage/io/syscall-types.ts";
import { SWEEP_SCENARIOS } from "../../../../../sim/experiments/crash-points/scenarios.ts";
import { isModifyingCall, sweepScenario } from "../../../../../sim/experiments/crash-points/sweep.ts";

test.each([
  ["4.18.0-553.el8_10.x86_64", false],
  ["5.4.0-216-generic", false],
  ["5.8.0", true],
  ["5.10.0-rc1+", true],
  ["6.1.0-41-amd64", true],
  ["strange", false],
])("syncfsReportsErrors for Linux %s returns %s", (version, reportsErrors) => {
  expect(syncfsReportsErrors(version)).toBe(reportsErrors);
});

test("a commit falls back to per-file syncs when syncfs is unsupported, and loses no file in a power cut", () => {
  const scenario = SWEEP_SCENARIOS.find(({ name }) => name === "synced at once");
  if (scenario === undefined) throw new Error("no such story");
  const calls: FsCall["call"][] = [];
  const { wrong: violations, points } = sweepScenario(scenario, "weak", {
    from: 130, // before this point, only the last file is unsynced
    fault: (disk) => ({
      perform(call) {
        if (isModifyingCall(call)) calls.push(call.call);
        if (call.call === "sync_file_system") throw new FsFailure("unsupported", call.call, "FUSE");
        return disk.perform(call);
      },
    }),
  });
  expect(violations).toEqual([]);
  expect(points).toBeGreaterThan(260);
  expect(calls.filter((call) => call === "sync").length).toBeGreaterThan(65);
  expect(calls).toContain("sync_file_system");
});
