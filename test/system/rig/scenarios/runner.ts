/**
 * Runs a scenario on a fresh copy of its disk with at most one injected fault, and restarts servers to observe their
 * recovery.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { LoopbackDisk } from "../loopback-disk.ts";
import type { FaultPoint } from "../strace/fault-points.ts";
import type { CrashFixture } from "./fixture.ts";
import { inspectDisk, waitForIdleDisk, type DiskInspection } from "../disk-inspection.ts";
import type { SyscallFault, TracedServer, StraceOptions } from "../strace/traced-server.ts";
import type { CrashScenario } from "./definitions.ts";

export type PlannedFault = { readonly place: FaultPoint; readonly what: SyscallFault["what"] };
export type ScenarioRun = {
  readonly disk: LoopbackDisk;
  readonly own: string;
  readonly server: TracedServer;
  /** Types of the JSON events that the client printed, such as "accepted" and "received". */
  readonly reports: readonly string[];
  /** True if the run reached the system call at which the fault was to be injected. */
  readonly reached: boolean;
};

/**
 * Runs a scenario, passes the result to `use`, then kills the server and deletes the disk.
 *
 * @param host last octet of the server's address, which must be unique among concurrent runs
 */
export async function runScenario<T>(
  fixture: CrashFixture,
  scenario: CrashScenario,
  host: number,
  { fault, library }: { readonly fault: PlannedFault | null; readonly library?: string },
  use: (run: ScenarioRun) => Promise<T>,
): Promise<T> {
  const { disk, own: runDirectory } = fixture.mount(scenario.start);
  const trace = join(runDirectory, "trace");
  const server = fixture.server(
    disk,
    runDirectory,
    host,
    scenario.yaml,
    straceOptionsFor(fault, trace),
    library,
  );
  try {
    const reports = (await server.listens()) ? await scenario.act(fixture, server, disk.root) : [];
    return await use({
      disk,
      own: runDirectory,
      server,
      reports,
      reached: wasFaultInjected(fault, server, trace),
    });
  } finally {
    await server.stop("SIGKILL");
    disk.end();
    rmSync(runDirectory, { recursive: true });
  }
}

function straceOptionsFor(fault: PlannedFault | null, trace: string): StraceOptions | null {
  if (fault === null) return null;
  const { place: point, what } = fault;
  return { ...point.look, trace, fault: { call: point.call, nth: point.nth, what } };
}

function wasFaultInjected(fault: PlannedFault | null, server: TracedServer, trace: string): boolean {
  if (fault === null) return true;
  if (fault.what === "KILL") return server.hasEnded();
  return existsSync(trace) && readFileSync(trace, "utf8").includes("(INJECTED)");
}

/** Starts a server without clients or peers, and returns the state of its disk once it stops changing. */
export async function restartAndInspect(
  fixture: CrashFixture,
  disk: LoopbackDisk,
  runDirectory: string,
  host: number,
): Promise<DiskInspection> {
  const server = fixture.server(disk, runDirectory, host, "", null);
  try {
    if (!(await server.listens())) throw new Error(`the server does not restart: ${server.log()}`);
    await waitForIdleDisk(disk.root);
    return inspectDisk(disk.root);
  } finally {
    await server.stop("SIGTERM");
  }
}

/**
 * Like `restartAndInspect`, but skips the restart if `before` has no unfinished work and an earlier restart left the same
 * state unchanged.
 */
export async function restartUnlessStable(
  fixture: CrashFixture,
  disk: LoopbackDisk,
  runDirectory: string,
  host: number,
  before: DiskInspection,
): Promise<DiskInspection> {
  const text = JSON.stringify(before);
  if (fixture.stableStates.has(text)) return before;
  const after = await restartAndInspect(fixture, disk, runDirectory, host);
  const finished =
    before.left.length === 0 && Object.values(before.paths).every(({ promised }) => promised === null);
  if (finished && JSON.stringify(after) === text) fixture.stableStates.add(text);
  return after;
}
