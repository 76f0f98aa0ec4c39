/** Checks on real servers, under partitions, crashes, pauses and wrong clocks, that no successful change is lost. */
import { spawn } from "node:child_process";
import { beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { expectPrerequisites } from "../rig/prerequisites.ts";

const SECONDS = "60";

beforeAll(async () => {
  expectPrerequisites("ip", "nft", "nsenter");
  await build();
}, 120_000);

test.each([
  ["set", 3, "partition,isolated,kill"],
  ["counter", 3, "split,pause,partition,skew"],
  ["set", 5, "pause,split,isolated,skew"],
  ["counter", 5, "kill,partition,isolated"],
])(
  "the workload %s on %i servers loses no change under %s",
  { timeout: 400_000 },
  async (workload, servers, faults) => {
    const script = [process.execPath, "--import", "tsx", "test/system/consistency/run.ts"];
    const args = ["--net", ...script, workload, String(servers), faults, SECONDS, process.env.SEED ?? "1"];
    const { status, stdout, stderr } = await collectOutput(
      spawn("unshare", args, { stdio: ["ignore", "pipe", "pipe"] }),
    );
    expect(status, stderr).toBe(0);
    const { injected, succeeded, ...faulty } = JSON.parse(stdout);
    expect(faulty).toEqual({ lost: [], refusedButPresent: [], secondWinners: [], hung: [] });
    expect(injected).toBeGreaterThan(2);
    expect(succeeded).toBeGreaterThan(5);
  },
);
