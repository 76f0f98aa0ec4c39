/** Checks on real servers, under faults and changes of membership, that no successful change is lost. */
import { spawn } from "node:child_process";
import { beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { buildOldPrograms } from "./cluster.ts";

const SECONDS = "60";

beforeAll(async () => {
  await build();
}, 120_000);

async function expectNoLoss(workload, servers, faults, seconds, ...operations) {
  const script = [process.execPath, "--import", "tsx", "test/system/consistency/run.ts"];
  const args = [workload, String(servers), faults, seconds, process.env.SEED ?? "1", ...operations];
  const { status, stdout, stderr } = await collectOutput(
    spawn("unshare", ["--net", ...script, ...args], { stdio: ["ignore", "pipe", "pipe"] }),
  );
  expect(status, stderr).toBe(0);
  const { injected, succeeded, ...faulty } = JSON.parse(stdout);
  expect(faulty, stderr).toEqual({
    lost: [],
    refusedButPresent: [],
    secondWinners: [],
    unguarded: [],
    hung: [],
  });
  expect(succeeded).toBeGreaterThan(5);
  return { injected };
}

test.each([
  ["set", 3, "partition,isolated,kill"],
  ["counter", 3, "split,pause,partition,skew"],
  ["set", 5, "pause,split,isolated,skew"],
  ["counter", 5, "kill,partition,isolated"],
])(
  "the workload %s on %i servers loses no change under %s",
  { timeout: 400_000 },
  async (workload, servers, faults) => {
    const { injected } = await expectNoLoss(workload, servers, faults, SECONDS);
    expect(injected).toBeGreaterThan(2);
  },
);

test.each([
  ["set", 1, "restore-before-growth,autoreplace,replace,add,restore,remove", "none"],
  ["counter", 1, "restore-before-growth,autoreplace,replace,add,restore,remove", "closed,skew"],
  ["counter", 3, "autoreplace,restore,grow", "partition,split,skew"],
  ["set", 3, "autoreplace,restore,grow", "closed,split,partition"],
])(
  "the workload %s on %i servers loses no change during the operations %s (%s)",
  { timeout: 600_000 },
  async (workload, servers, operations, faults) => {
    await expectNoLoss(workload, servers, faults, "20", operations);
  },
);

test.each([
  ["set", 3, "none"],
  ["counter", 3, "closed,split"],
])(
  "the workload %s on %i servers loses no change of old or new clients during a rolling upgrade (%s)",
  { timeout: 600_000 },
  async (workload, servers, faults) => {
    await buildOldPrograms(); // The build needs the network, which the run does not have.
    await expectNoLoss(workload, servers, faults, "20", "upgrade");
  },
);
