/**
 * Fault injection at every system call that modifies a server's disk: the server is killed there, or the call fails
 * with EIO or ENOSPC. Every `openat` on that disk is also made to fail with EMFILE.
 *
 * In each case the server must stay up or exit with a documented status, and must lose nothing that it acknowledged.
 * The scenario must complete, either unaided, after a client retry or after a restart. A final power cut checks that
 * receipts sent after a failed sync still hold.
 *
 * The test prints a table for each scenario, showing which recovery steps were needed.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { findFaultPoints } from "../rig/strace/fault-points.ts";
import { runScenario, type PlannedFault } from "../rig/scenarios/runner.ts";
import type { CrashFixture } from "../rig/scenarios/fixture.ts";
import { createCrashFixture } from "../rig/scenarios/initial-disks.ts";
import { type CrashScenario, concurrencyOf, selectScenarios } from "../rig/scenarios/definitions.ts";
import { forEachConcurrently } from "../rig/worker-pool.ts";
import { recoverAndVerify, type RecoveryOutcome } from "./recovery.ts";
import { RecoveryTable } from "./recovery-table.ts";

/** Attempts per fault. The order of system calls varies slightly between runs, so a run can miss the targeted call. */
const MAX_ATTEMPTS = 4;

let fixture: CrashFixture;

beforeAll(async () => {
  fixture = await createCrashFixture("127.0.42");
}, 300_000);
afterAll(() => fixture.close());

test.each(selectScenarios())(
  "the $name scenario recovers from a fault injected at each system call",
  { timeout: 7_200_000 },
  async (scenario) => {
    const points = await findFaultPoints(fixture, scenario);
    const mutatingCalls = points.filter(({ call, creates }) => call !== "openat" || creates);
    const openCalls = points.filter(({ call }) => call === "openat");
    const failures: string[] = [];
    const table = new RecoveryTable();
    for (const [what, at] of [
      ["KILL", mutatingCalls],
      ["EIO", mutatingCalls],
      ["ENOSPC", mutatingCalls],
      ["EMFILE", openCalls],
    ] as const) {
      await forEachConcurrently(at, concurrencyOf(scenario), async (point, worker) => {
        const name = `${scenario.name}, ${what} at ${point.text}`;
        const outcome = await runWithFault(scenario, worker + 1, { place: point, what }).catch(
          (error: unknown) => harnessFailure(error),
        );
        table.add(point.call, what, outcome);
        const violations = outcome === null ? ["never reached"] : outcome.wrong;
        failures.push(...violations.map((each) => `${name}: ${each}`));
        for (const each of violations) process.stdout.write(`${name}: ${each}\n`);
      });
      process.stdout.write(
        `${scenario.name}, ${what}: ${at.length} calls, ${failures.length} failures so far\n`,
      );
    }
    process.stdout.write(`faults: ${scenario.name}\n${table.text()}\n`);
    expect(failures).toEqual([]);
  },
);

async function runWithFault(
  scenario: CrashScenario,
  host: number,
  fault: PlannedFault,
): Promise<RecoveryOutcome | null> {
  for (let attemptsLeft = MAX_ATTEMPTS; attemptsLeft > 0; attemptsLeft--) {
    const outcome = await runScenario(fixture, scenario, host, { fault }, async (run) =>
      run.reached ? recoverAndVerify(fixture, scenario, host, run) : null,
    );
    if (outcome !== null) return outcome;
  }
  return null;
}

/** Records an error in the test harness as a failure, so that the remaining faults are still tested. */
function harnessFailure(error: unknown): RecoveryOutcome {
  const what = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { status: null, healed: "never", wrong: [what] };
}
