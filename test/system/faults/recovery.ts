/** Drives a server to complete its scenario after an injected fault, and checks that it lost nothing. */
import { type ScenarioRun, restartUnlessStable } from "../rig/scenarios/runner.ts";
import {
  isScenarioComplete,
  findLostAcknowledgements,
  findOutsideChanges,
  findViolations,
} from "../rig/disk-invariants.ts";
import type { CrashFixture } from "../rig/scenarios/fixture.ts";
import { inspectDisk, ABSENT_PATH, waitForIdleDisk } from "../rig/disk-inspection.ts";
import type { CrashScenario } from "../rig/scenarios/definitions.ts";

/** The least intervention that completed the scenario. */
export type RecoveryStep =
  | "without help"
  | "after a second attempt"
  | "after a restart"
  | "after a restart and a second attempt"
  | "never";
export type RecoveryOutcome = {
  /** The server's exit status if it exited on its own, otherwise null. */
  readonly status: number | null;
  readonly healed: RecoveryStep;
  readonly wrong: readonly string[];
};

/** Acceptable exit statuses from `docs/reference/cli.md`. Status 70 is also documented, but it indicates a bug. */
const EXPECTED_EXIT_STATUSES = [74, 75, 78];
const LOG_TAIL_LENGTH = 600;
/** Long enough for two auto-clean passes and one retry of a failed operation. */
const RECOVERY_TIMEOUT_MS = 45_000;
const POLL_INTERVAL_MS = 1_000;

type RecoveryProgress = { healed: RecoveryStep; readonly reports: string[]; readonly wrong: string[] };

/**
 * Recovers the scenario, then cuts the power to check that everything acknowledged is on disk and not only in memory.
 */
export async function recoverAndVerify(
  fixture: CrashFixture,
  scenario: CrashScenario,
  host: number,
  run: ScenarioRun,
): Promise<RecoveryOutcome> {
  const { disk, own: runDirectory, server } = run;
  const status = server.status();
  const progress: RecoveryProgress = { healed: "never", reports: [...run.reports], wrong: [] };
  if (status !== null && !EXPECTED_EXIT_STATUSES.includes(status))
    progress.wrong.push(`exited with ${status}: ${server.log().slice(-LOG_TAIL_LENGTH)}`);
  await tryRecoverySteps(fixture, scenario, host, run, progress);
  await server.stop("SIGKILL");
  disk.cut("lost");
  const before = inspectDisk(disk.root);
  const after = await restartUnlessStable(fixture, disk, runDirectory, host, before);
  const broken = findViolations(fixture, scenario, {
    before,
    after,
    again: after,
    reports: progress.reports,
  });
  if (progress.healed === "never") progress.wrong.push(`does not recover: ${JSON.stringify(after)}`);
  return {
    status,
    healed: progress.healed,
    wrong: [...progress.wrong, ...broken, ...findOutsideChanges(disk.root)],
  };
}

async function tryRecoverySteps(
  fixture: CrashFixture,
  scenario: CrashScenario,
  host: number,
  { disk, own: runDirectory, server }: ScenarioRun,
  progress: RecoveryProgress,
): Promise<void> {
  /** Returns true if the scenario has completed. Also records any acknowledged upload that has been lost. */
  const isComplete = (): boolean => {
    const pathState = inspectDisk(disk.root).paths[scenario.path] ?? ABSENT_PATH;
    progress.wrong.push(...findLostAcknowledgements(fixture.images, pathState, progress.reports));
    return isScenarioComplete(fixture.images, scenario, inspectDisk(disk.root));
  };
  if (!server.hasEnded()) {
    progress.healed = "without help";
    if (isComplete()) return;
    // If the scenario has no client to retry it, poll the disk while the server retries on its own.
    for (
      const deadline = performance.now() + RECOVERY_TIMEOUT_MS;
      !hasWaitingClient(scenario) && performance.now() < deadline;
    ) {
      await new Promise((again) => setTimeout(again, POLL_INTERVAL_MS));
      if (isComplete()) return;
      if (server.hasEnded()) break;
    }
    progress.healed = "after a second attempt";
    if (scenario.retry !== null && !server.hasEnded() && !progress.reports.includes("received")) {
      progress.reports.push(...(await scenario.retry(fixture, server, disk.root)));
      if (isComplete()) return;
    }
    await server.stop("SIGTERM");
  }
  const next = fixture.server(disk, runDirectory, host, scenario.yaml, null);
  try {
    if (!(await next.listens())) throw new Error(`the server does not restart: ${next.log()}`);
    await waitForIdleDisk(disk.root);
    progress.healed = "after a restart";
    if (isComplete()) return;
    progress.reports.push(...(await (scenario.retry ?? scenario.act)(fixture, next, disk.root)));
    progress.healed = isComplete() ? "after a restart and a second attempt" : "never";
  } finally {
    await next.stop("SIGTERM");
  }
}

/** Returns true if the scenario has a client that can retry the upload. */
function hasWaitingClient({ name }: CrashScenario): boolean {
  return name === "upload" || name === "replace";
}
