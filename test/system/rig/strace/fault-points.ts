/**
 * Enumerates the points at which a fault can be injected into a scenario, by tracing a fault-free run. Each point is
 * one system call.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import {
  PATH_BASED_CALLS,
  type TracedCall,
  MUTATING_CALLS,
  parseTracedCalls,
  openedDirectoriesOf,
} from "./trace-parser.ts";
import type { CrashFixture } from "../scenarios/fixture.ts";
import type { StraceOptions } from "./traced-server.ts";
import type { CrashScenario } from "../scenarios/definitions.ts";

const MAX_TRACE_ATTEMPTS = 5;
/** The main thread replaces its own files by path. They are directly in the database directory, so no link is followed. */
const DATABASE_FILE_RENAME = /^rename (db\/[^/ ]+)\.new \1$/;

export type TraceScope = Omit<StraceOptions, "trace" | "fault">;
export type FaultPoint = TracedCall & {
  /** The strace settings under which this call has this ordinal. */ readonly look: TraceScope;
};

/**
 * Returns every system call that a scenario makes on the disk, including `openat`.
 *
 * Once the server is listening, its storage thread makes all these calls, so we trace only that thread. A scenario that
 * tests start-up traces all threads. Each thread opens other files too, so we count only opens in the disk's
 * directories.
 */
export async function findFaultPoints(
  fixture: CrashFixture,
  scenario: CrashScenario,
): Promise<readonly FaultPoint[]> {
  const all: TraceScope = { from: scenario.from, calls: [...MUTATING_CALLS, ...PATH_BASED_CALLS, "openat"] };
  const { trace, root } = await traceTypicalRun(fixture, scenario, all);
  const traced = parseTracedCalls(trace, root);
  const pathBasedCall = traced.find(
    ({ call, text }) => PATH_BASED_CALLS.some((each) => each === call) && !DATABASE_FILE_RENAME.test(text),
  );
  if (pathBasedCall !== undefined) throw new Error(`a path-based call: ${pathBasedCall.text}`);
  if (scenario.from === "listening") return traced.map((each) => ({ ...each, look: all }));
  const changes: TraceScope = { from: "start", calls: [...MUTATING_CALLS, "rename"] };
  const opens: TraceScope = {
    from: "start",
    calls: ["openat"],
    directories: [...openedDirectoriesOf(trace, root)],
  };
  const opened = await traceScenario(fixture, scenario, opens);
  return [
    ...traced.filter(({ call }) => call !== "openat").map((each) => ({ ...each, look: changes })),
    ...parseTracedCalls(opened.trace, opened.root).map((each) => ({ ...each, look: opens })),
  ];
}

/**
 * Traces a scenario, and retries if the transfer counters were saved more than once. A gossip round that happens to
 * fall during the download also saves them, which adds calls that most runs do not make.
 */
async function traceTypicalRun(
  fixture: CrashFixture,
  scenario: CrashScenario,
  scope: TraceScope,
): ReturnType<typeof traceScenario> {
  for (let attemptsLeft = MAX_TRACE_ATTEMPTS; ; attemptsLeft--) {
    const traced = await traceScenario(fixture, scenario, scope);
    const saved = traced.trace.match(/\brenameat\(.*"\.tmp\.transfer\.counters"/g) ?? [];
    if (saved.length <= 1 || attemptsLeft === 1) return traced;
  }
}

/** Runs a scenario without faults and returns its strace output. */
export async function traceScenario(
  fixture: CrashFixture,
  scenario: CrashScenario,
  scope: TraceScope,
): Promise<{ readonly trace: string; readonly root: string }> {
  const { disk, own: runDirectory } = fixture.mount(scenario.start);
  const trace = join(runDirectory, "trace");
  const server = fixture.server(disk, runDirectory, 250, scenario.yaml, { ...scope, trace, fault: null });
  try {
    if (!(await server.listens())) throw new Error(server.log());
    await scenario.act(fixture, server, disk.root);
    return { trace: readFileSync(trace, "utf8"), root: disk.root };
  } finally {
    await server.stop("SIGKILL");
    disk.end();
    rmSync(runDirectory, { recursive: true });
  }
}
