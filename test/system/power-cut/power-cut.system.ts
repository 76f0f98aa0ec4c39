/**
 * Crash-consistency test on a real file system. For each system call that modifies the disk, it kills the server just before
 * that call and discards all unsynced data, once with and once without committing the journal.
 *
 * `check.py`, which shares no code with the server, inspects the disk three times: after the cut, after a restart
 * without clients or peers, and after a second restart, which must change nothing.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { JournalFate } from "../rig/loopback-disk.ts";
import { type FaultPoint, findFaultPoints } from "../rig/strace/fault-points.ts";
import { runScenario, restartUnlessStable, restartAndInspect } from "../rig/scenarios/runner.ts";
import { findOutsideChanges, type CrashObservations, findViolations } from "../rig/disk-invariants.ts";
import type { CrashFixture } from "../rig/scenarios/fixture.ts";
import { inspectDisk } from "../rig/disk-inspection.ts";
import { createCrashFixture } from "../rig/scenarios/initial-disks.ts";
import { type CrashScenario, concurrencyOf, selectScenarios } from "../rig/scenarios/definitions.ts";
import { forEachConcurrently } from "../rig/worker-pool.ts";
import { buildNoSyncLibrary } from "./no-sync.ts";

const SCENARIOS = selectScenarios();
/** Guards against a trace that misses calls. Each call gets two power cuts. */
const CALLS_MIN: Record<CrashScenario["name"], number> = {
  upload: 60,
  replace: 65,
  removal: 20,
  start: 15,
  start_old: 15,
  start_upload: 45,
  start_replace: 22,
  start_removal: 28,
};

type PowerCut = {
  /** The call to cut before, or null to cut after the last call. */ readonly place: FaultPoint | null;
  readonly journal: JournalFate;
};
type PowerCutOutcome = { readonly reached: boolean; readonly wrong: readonly string[] };

let fixture: CrashFixture;

beforeAll(async () => {
  fixture = await createCrashFixture("127.0.41");
}, 300_000);
afterAll(() => fixture.close());

test.each(SCENARIOS)(
  "the $name scenario survives a power cut before each system call",
  { timeout: 3_600_000 },
  async (scenario) => {
    const points = (await findFaultPoints(fixture, scenario)).filter(
      ({ call, creates }) => call !== "openat" || creates,
    );
    expect(points.length).toBeGreaterThanOrEqual(CALLS_MIN[scenario.name]);
    const todo: PowerCut[] = [];
    for (const point of [...points, null])
      todo.push({ place: point, journal: "lost" }, { place: point, journal: "written" });
    const failures: string[] = [];
    const unreached: string[] = [];
    await forEachConcurrently(todo, concurrencyOf(scenario), async ({ place: point, journal }, worker) => {
      const name = `${scenario.name}, ${point === null ? "at its end" : `before ${point.text}`}, journal ${journal}`;
      const { reached, wrong } = await cutAt(scenario, worker + 1, { place: point, journal });
      if (!reached) unreached.push(name);
      failures.push(...wrong.map((what) => `${name}: ${what}`));
      for (const what of wrong) process.stdout.write(`${name}: ${what}\n`);
    });
    process.stdout.write(
      `${scenario.name}: ${points.length} calls, ${todo.length - unreached.length} cuts\n`,
    );
    expect(failures).toEqual([]);
    expect(unreached).toEqual([]);
  },
);

test.each(SCENARIOS.filter(({ name }) => name === "upload" || name === "replace"))(
  "detects a lost $name when sync calls are disabled",
  async (scenario) => {
    const library = buildNoSyncLibrary(fixture.directory);
    const { told: observations, wrong } = await runWithPowerCut(scenario, 1, "lost", null, library);
    expect(observations.reports).toContain("received");
    expect(wrong).toContain("receipt lost");
  },
);

/** Attempts per cut. The order of system calls varies slightly between runs, so a run can miss the targeted call. */
const MAX_ATTEMPTS = 4;

async function cutAt(
  scenario: CrashScenario,
  host: number,
  { place: point, journal }: PowerCut,
): Promise<PowerCutOutcome> {
  for (let attemptsLeft = MAX_ATTEMPTS; ; attemptsLeft--) {
    const { reached, wrong } = await runWithPowerCut(scenario, host, journal, point);
    if (reached || wrong.length > 0 || attemptsLeft === 1) return { reached, wrong };
  }
}

/** Runs a scenario with a power cut, restarts the server twice, and returns the disk states and any violations. */
async function runWithPowerCut(
  scenario: CrashScenario,
  host: number,
  journal: JournalFate,
  point: FaultPoint | null,
  library?: string,
): Promise<{
  readonly told: CrashObservations;
  readonly reached: boolean;
  readonly wrong: readonly string[];
}> {
  const fault = point === null ? null : ({ place: point, what: "KILL" } as const);
  const more = library === undefined ? {} : { library };
  return runScenario(
    fixture,
    scenario,
    host,
    { fault, ...more },
    async ({ disk, own: runDirectory, server, reports, reached }) => {
      await server.stop("SIGKILL");
      disk.cut(journal);
      const before = inspectDisk(disk.root);
      const after = await restartAndInspect(fixture, disk, runDirectory, host);
      const afterSecondStart = await restartUnlessStable(fixture, disk, runDirectory, host, after);
      const observations = { before, after, again: afterSecondStart, reports };
      return {
        told: observations,
        reached,
        wrong: [...findViolations(fixture, scenario, observations), ...findOutsideChanges(disk.root)],
      };
    },
  );
}
