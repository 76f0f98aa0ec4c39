/**
 * Tests that a seed gives the same run in any environment, and that the simulator locates each source of
 * nondeterminism.
 */
import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { afterAll, aroundAll, describe, expect, test } from "vitest";
import type { RunReport } from "../../sim/runner/checking/check-script.ts";
import type { SourceChange } from "../../sim/cli/mutation/mutant-file.ts";
import { createBundle } from "../../sim/cli/workers/bundle.ts";
import { runTask, withWarmWorkers } from "../../sim/cli/workers/task-runner.ts";
import type { SimTaskResponse, SimTask } from "../../sim/cli/workers/worker.ts";
import { findDifference } from "../../sim/runner/checking/divergence.ts";
import { withDeterminismGuard } from "../../sim/world/hosts/determinism-guard.ts";

const WORKER = new URL("../../sim/cli/workers/worker.ts", import.meta.url);
const SEED = 1; // A seed that includes faults and runs quickly.
/** In this script, peers are first seen in a different order than they are listed, and some are never seen. */
const SCRIPT = `seed 1
cluster 6
at 0s crash n5
at 0s crash n6
at 0s link *>* loss=1/10
at 1s upload c1 /site/current #1 files=2 to n1
at 2s start n5
at 2s start n6
`;

const healthy = await createBundle(WORKER, null);
afterAll(healthy.remove);

/** Runs `SEED` in a separate process with the given environment, and returns the run's digest. */
async function digest(environment: Readonly<Record<string, string>>): Promise<string> {
  const child = fork(healthy.program, {
    env: { ...process.env, ...environment },
    execArgv: [],
    silent: true,
  });
  try {
    const response = await new Promise<SimTaskResponse>((done, failed) => {
      child.once("exit", () => failed(new Error("the worker ended")));
      child.once("message", (message) => done(message as SimTaskResponse));
      child.send({ of: { seed: SEED }, twice: false, shrinkRunsMax: 0 } satisfies SimTask);
    });
    if (!response.ok) throw new Error(response.error);
    return response.finding.digest;
  } finally {
    child.kill();
  }
}

test("the digest of a run does not depend on the time zone, the locale or the JIT compiler", async () => {
  const baseline = await digest({});
  expect(baseline).toMatch(/^[0-9a-f]{32}$/);
  expect(await digest({ TZ: "Asia/Kathmandu", LANG: "tr_TR.UTF-8", LC_ALL: "tr_TR.UTF-8" })).toBe(baseline);
  expect(await digest({ NODE_OPTIONS: "--jitless --no-warnings" })).toBe(baseline);
});

const VIEW = "kernel/gossip/peer-table.ts";
const CREATE_VIEW =
  "export function createPeerTable(self: MachineId, limits: Limits): PeerTable {\n  return {";
const BUGS = {
  clock: { file: VIEW, before: "  view.lastPacketAt = now;", after: "  view.lastPacketAt = Date.now();" },
  clockTaken: {
    file: VIEW,
    before: CREATE_VIEW,
    after: `const clock = process.hrtime.bigint;\n${CREATE_VIEW} read: Number(clock()),`,
  },
  peers: { file: VIEW, before: "  return view.sorted;", after: "  return [...view.peers.values()];" },
  effectsLater: {
    file: "adapters/runtime/driver.ts",
    before: "        for (const effect of machine.step(next, ports.clock.now())) perform(effect);",
    after:
      "        void (async () => { const all = machine.step(next, ports.clock.now()); await null; all.forEach(perform); })();",
  },
  alarmLater: {
    file: "adapters/runtime/driver.ts",
    before: "    ports.clock.setAlarm(machine.wakeAt(), wake);",
    after: "    void (async () => { await null; ports.clock.setAlarm(machine.wakeAt(), wake); })();",
  },
} as const;

describe("detection of nondeterminism", () => {
  aroundAll((tests) => withWarmWorkers(Object.values(BUGS), tests));
  const runWithBug = (bug: SourceChange): Promise<RunReport> =>
    runTask({ mutant: [bug] }, { of: { script: SCRIPT }, twice: true });

  test("reports a call to Date.now in the kernel, with the event that caused it", async () => {
    const { defect } = await runWithBug(BUGS.clock);
    if (defect?.kind !== "violation") throw new Error("not found");
    expect(defect.failure.code).toBe("machine_failed");
    expect(defect.failure.detail).toMatch(/Date\.now inside a simulated run\n\d+ [\d.]+ms n\d < datagram/);
  });

  test("reports which state field differs between two runs when the kernel reads the real clock through a saved function reference", async () => {
    const { defect } = await runWithBug(BUGS.clockTaken);
    if (defect?.kind !== "nondeterminism") throw new Error("not found");
    expect(defect.where).toMatch(
      /^the runs diverge at event 1 at 0s, in state\.(?:\w+\.)*view\.read \(\d+ and \d+\):\n {2}1 /,
    );
  });

  test("reports which effect differs between two runs when gossip iterates over its peers in unsorted order", async () => {
    const { defect } = await runWithBug(BUGS.peers);
    if (defect?.kind !== "nondeterminism") throw new Error("not found");
    expect(defect.where).toMatch(/^the runs diverge at event \d+ at \d+\w+, in effects\.\d+\.\S+:\n {2}\d+ /);
  });

  test.each([
    ["before the effects", BUGS.effectsLater, /effects were left for later\n\d+ [\d.]+ms n\d < /],
    ["after the effects", BUGS.alarmLater, /the alarm was left for later\n\d+ [\d.]+ms n\d < /],
  ])(
    "reports the event being processed when a driver uses `await` in the middle of a step: %s",
    async (_, bug, where) => {
      const { defect } = await runWithBug(bug);
      if (defect?.kind !== "violation") throw new Error("not found");
      expect(defect.failure.detail).toMatch(where);
    },
  );
});

test.each<[string, () => unknown]>([
  ["Date.now", () => Date.now()],
  ["new Date", () => new Date()],
  ["Math.random", () => Math.random()],
  ["performance.now", () => performance.now()],
  ["crypto.randomUUID", () => crypto.randomUUID()],
  ["setTimeout", () => setTimeout(() => {}, 0)],
  ["fs.readFileSync", () => readFileSync("/dev/null")],
  ["fs.readFileSync", () => process.getBuiltinModule("fs").readFileSync("/dev/null")],
  ["process.hrtime", () => process.hrtime()],
  ["os.hostname", () => hostname()],
  ["crypto.randomBytes", () => randomBytes(1)],
  ["Date.parse", () => Date.parse("2001-02-03")],
  ["Date.prototype.getHours", () => new Date(0).getHours()],
  ["String.prototype.localeCompare", () => "a".localeCompare("b")],
  ["Math.sin", () => Math.sin(1)],
  ["WeakRef", () => new WeakRef({})],
])("%s throws during a simulated run, and works again afterwards", (name, use) => {
  expect(() => withDeterminismGuard(use)).toThrow(name);
  const timer: unknown = use();
  if (name === "setTimeout") clearTimeout(timer as NodeJS.Timeout);
});

test("Math.random still throws after a nested determinism guard ends, until the outer guard ends", () => {
  withDeterminismGuard(() => {
    withDeterminismGuard(() => {});
    expect(() => Math.random()).toThrow("Math.random");
  });
  expect(Math.random()).toBeLessThan(1);
});

test("a Date with an explicit timestamp is allowed during a simulated run", () => {
  expect(withDeterminismGuard(() => new Date(0).getTime())).toBe(0);
});

test("reports the path and both values of the first difference between two structures", () => {
  const map = (value: number) => new Map([["10.0.0.1:80", { value }]]);
  expect(findDifference({ a: [1, { b: 2 }] }, { a: [1, { b: 3 }] })).toEqual({
    path: ["a", "1", "b"],
    left: 2,
    right: 3,
  });
  expect(findDifference({ a: new Uint8Array([1, 2]) }, { a: new Uint8Array([1, 3]) })?.path).toEqual([
    "a",
    "1",
  ]);
  expect(findDifference(map(1), map(2))?.path).toEqual(["10.0.0.1:80", "value"]);
  expect(findDifference([1], [1, 2])).toEqual({ path: ["1"], left: undefined, right: 2 });
  expect(findDifference({ a: 1 }, { a: 1 })).toBeNull();
});
