/**
 * Distributes simulation tasks to worker processes, which run the kernel with or without mutants. Reports are returned
 * in task order.
 */
import type { Finding } from "../check/check.ts";
import { type Switches, switchesOf } from "./bugs/switches.ts";
import { EXIT, Usage } from "./command.ts";
import { COUNTED } from "./covered.ts";
import { type Change, readMutant } from "./mutant.ts";
import { pack, packWhole } from "./pack.ts";
import { createPool, type Pool, WorkerEnded } from "./pool.ts";
import { startProgress } from "./progress.ts";
import { createReached, type Reach } from "./reach.ts";
import { sideBySide } from "./side-by-side.ts";
import type { Task } from "./worker.ts";

/** Selects the code under test and the number of worker processes. */
export type Hunters = {
  /** The mutants to apply: either comma-separated names or the source changes themselves. */
  readonly mutant?: string | readonly Change[] | null;
  /** Number of parallel worker processes. The default is one per CPU. */
  readonly jobs?: number | null;
  /** Path of a file that exports a custom protocol to run instead of the kernel. */
  readonly cast?: string | null;
  /** Path of another checkout whose kernel is tested instead of ours. */
  readonly kernel?: string | null;
};

export type Asked = {
  /** Total number of tasks. If it is set, progress is displayed. */
  readonly count?: number;
  /** Continues with the remaining tasks after the first failure. */
  readonly all?: boolean;
  /** Called for each failed run as soon as it ends. */
  readonly failed?: (finding: Finding, at: number) => void;
  /** Called after each run with the CPU seconds that it used. */
  readonly spent?: (seconds: number, at: number) => void;
  /** Called at the end with the kernel's function coverage. Coverage is collected only if this callback is set. */
  readonly reached?: (reach: Reach) => void;
  /** Also collects branch coverage, which slows down the runs. */
  readonly branches?: boolean;
};

const WORKER = new URL("./worker.ts", import.meta.url);
/** Maximum number of bundles whose idle workers stay alive. Each worker uses a few hundred megabytes. */
const WARM_MAX = 3;

/** Reusable worker pools, keyed by the mutants compiled into their bundle, with the most recently used last. */
let warm: { readonly switches: Switches; readonly pools: Map<string, Promise<Pool>> } | null = null;

/**
 * Runs `work` with worker processes that are reused for any selection of mutants from `groups`. Nested calls use the
 * outer pools.
 */
export async function withWarmWorkers<Value>(
  groups: readonly (readonly Change[])[],
  work: () => Promise<Value>,
): Promise<Value> {
  if (warm !== null) return await work();
  const pools = new Map<string, Promise<Pool>>();
  warm = { switches: switchesOf(groups), pools };
  try {
    return await work();
  } finally {
    warm = null;
    for (const pool of await Promise.allSettled(pools.values()))
      if (pool.status === "fulfilled") pool.value.end();
  }
}

/**
 * Runs the tasks and returns their reports, up to the first failure. A task is taken from the iterator only when a
 * worker is free.
 */
export async function findingsOf(
  hunters: Hunters,
  tasks: Iterable<Task>,
  asked: Asked = {},
): Promise<readonly Finding[]> {
  const { pool, versions, finish, end } = await poolOf(hunters, asked);
  const progress = asked.count === undefined ? null : startProgress(asked.count, process.stderr);
  const leave = (): never => process.exit(EXIT.interrupted); // the exit handler deletes the bundle
  process.once("SIGINT", leave);
  const findings: Finding[] = [];
  let [wanted, done] = [Infinity, 0];
  function* numbered(): Iterable<readonly [number, Task]> {
    let at = 0;
    for (const task of tasks) {
      if (at >= wanted) return;
      yield [at++, task];
    }
  }
  try {
    await sideBySide(numbered(), hunters.jobs ?? null, async ([at, task]) => {
      const { finding, seconds } = await pool.run({ ...task, versions: versions ?? [] });
      findings[at] = finding;
      if (asked.all !== true && finding.trouble !== null) wanted = Math.min(wanted, at + 1);
      if (finding.trouble !== null) asked.failed?.(finding, at);
      progress?.count((done += 1));
      asked.spent?.(seconds, at);
    });
    await finish?.();
    return findings.slice(0, wanted);
  } catch (error) {
    if (hunters.cast == null || !(error instanceof WorkerEnded)) throw error;
    throw new Usage(`${hunters.cast} could not be run (${error.message}); see the error above`);
  } finally {
    wanted = 0;
    progress?.end();
    process.off("SIGINT", leave);
    end?.();
  }
}

export async function findingOf(hunters: Hunters, task: Task): Promise<Finding> {
  const [finding] = await findingsOf(hunters, [task]);
  if (finding === undefined) throw new Error("a task has a finding");
  return finding;
}

type Opened = {
  readonly pool: Pool;
  readonly versions?: readonly number[];
  /** Called after the last task completes. `end` is called afterwards, even on an error. */
  readonly finish?: () => Promise<void>;
  readonly end?: () => void;
};

async function poolOf(
  { mutant, cast = null, kernel = null }: Hunters,
  { reached, branches }: Asked,
): Promise<Opened> {
  const bugs = typeof mutant === "string" ? mutant.split(",").map(readMutant) : (mutant ?? []);
  // Kernel coverage and warm workers apply only to the kernel of this checkout.
  const isOurs = cast === null && kernel === null;
  if (isOurs && reached !== undefined) {
    const whole = await packWhole(WORKER, bugs);
    const pool = createPool(whole, [branches === true ? COUNTED.branches : COUNTED.functions]);
    const finish = async (): Promise<void> => {
      const counts = createReached(whole.text, whole.map);
      for (const covered of await pool.collectCoverage()) counts.add(covered);
      reached(counts.result());
    };
    return { pool, finish, end: () => pool.end() };
  }
  if (!isOurs || warm === null) {
    const pool = createPool(
      await pack(WORKER, bugs, { cast, kernel }),
      [],
      cast === null ? [] : ["--enable-source-maps"],
    );
    return { pool, end: () => pool.end() };
  }
  const { switches, pools } = warm;
  const { versions, fixed } = switches.settingOf(bugs);
  const key = JSON.stringify(fixed);
  const pool = pools.get(key) ?? pack(WORKER, fixed, { switches }).then(createPool);
  pools.delete(key);
  pools.set(key, pool);
  for (const old of [...pools.values()].slice(0, -WARM_MAX)) (await old).killIdleWorkers();
  return { pool: await pool, versions };
}
