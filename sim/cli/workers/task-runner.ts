/**
 * Distributes simulation tasks to worker processes, which run the kernel with or without mutants. Reports are returned
 * in task order.
 */
import type { RunReport, ShrinkProgress } from "../../runner/checking/check-script.ts";
import { type MutantSwitches, createMutantSwitches } from "../mutation/mutant-switching.ts";
import { EXIT, SimUsageError } from "../command-spec.ts";
import { COVERAGE_FLAGS } from "../coverage/worker-protocol.ts";
import { type SourceChange, readMutant } from "../mutation/mutant-file.ts";
import { createBundle, createCoverageBundle } from "./bundle.ts";
import { createSimWorkerPool, type SimWorkerPool, WorkerExitedError } from "./pool.ts";
import { type ShrinkDisplay, startProgress, startShrinkDisplay } from "../output/progress.ts";
import { createCoverageAccumulator, type KernelCoverage } from "../coverage/kernel-coverage.ts";
import { forEachInParallel } from "./parallel.ts";
import type { SimTask } from "./worker.ts";

/** Selects the code under test and the number of worker processes. */
export type WorkerOptions = {
  /** The mutants to apply: either comma-separated names or the source changes themselves. */
  readonly mutant?: string | readonly SourceChange[] | null;
  /** Number of parallel worker processes. The default is one per CPU. */
  readonly jobs?: number | null;
  /** Path of a file that exports a custom protocol to run instead of the kernel. */
  readonly cast?: string | null;
  /** Path of another checkout whose kernel is tested instead of ours. */
  readonly kernel?: string | null;
};

export type RunTasksOptions = {
  /** Total number of tasks. If it is set, progress is displayed. */
  readonly count?: number;
  /** The name of the tasks in that display. The default is "seeds". */
  readonly unit?: string;
  /** Hides the progress of shrinking. */
  readonly quiet?: boolean;
  /** Continues with the remaining tasks after the first failure. */
  readonly all?: boolean;
  /** Called for each failed run as soon as it ends. */
  readonly failed?: (finding: RunReport, at: number) => void;
  /** Called after each run with the CPU seconds that it used. */
  readonly spent?: (seconds: number, at: number) => void;
  /** Called at the end with the kernel's function coverage. Coverage is collected only if this callback is set. */
  readonly reached?: (reach: KernelCoverage) => void;
  /** Also collects branch coverage, which slows down the runs. */
  readonly branches?: boolean;
};

const WORKER_ENTRY = new URL("./worker.ts", import.meta.url);
/**
 * Maximum number of worker pools, one per bundle, that stay alive for reuse. Each worker uses a few hundred megabytes.
 */
const WARM_POOLS_MAX = 3;

/** Reusable worker pools, keyed by the mutants compiled into their bundle, with the most recently used last. */
let warm: { readonly switches: MutantSwitches; readonly pools: Map<string, Promise<SimWorkerPool>> } | null =
  null;

/**
 * Runs `work` with worker processes that are reused for any selection of `mutants`. Nested calls use the
 * outer pools.
 */
export async function withWarmWorkers<Value>(
  mutants: readonly SourceChange[],
  work: () => Promise<Value>,
): Promise<Value> {
  if (warm !== null) return await work();
  const pools = new Map<string, Promise<SimWorkerPool>>();
  warm = { switches: createMutantSwitches(mutants), pools };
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
export async function runTasks(
  workerOptions: WorkerOptions,
  tasks: Iterable<SimTask>,
  options: RunTasksOptions = {},
): Promise<readonly RunReport[]> {
  const { pool, versions, finish, end } = await acquirePool(workerOptions, options);
  const progress =
    options.count === undefined ? null : startProgress(options.count, process.stderr, options.unit);
  const exitInterrupted = (): never => process.exit(EXIT.interrupted); // the exit handler deletes the bundle
  process.once("SIGINT", exitInterrupted);
  const reports: RunReport[] = [];
  let [reportLimit, done] = [Infinity, 0];
  // Several workers may be shrinking at once. Only the earliest failure is reported, so display that one.
  let shrinking = null as { readonly at: number; readonly display: ShrinkDisplay } | null;
  function onShrinkRun(at: number, shrunk: ShrinkProgress): void {
    if (options.quiet === true || at > (shrinking?.at ?? Infinity)) return;
    if (options.all !== true) reportLimit = Math.min(reportLimit, at + 1);
    if (shrinking === null) progress?.end();
    shrinking = { at, display: shrinking?.display ?? startShrinkDisplay(shrunk, process.stderr) };
    shrinking.display.update(shrunk);
  }
  function* numbered(): Iterable<readonly [number, SimTask]> {
    let at = 0;
    for (const task of tasks) {
      if (at >= reportLimit) return;
      yield [at++, task];
    }
  }
  try {
    await forEachInParallel(numbered(), workerOptions.jobs ?? null, async ([at, task]) => {
      const { finding, seconds } = await pool.run({ ...task, versions: versions ?? [] }, (shrunk) =>
        onShrinkRun(at, shrunk),
      );
      reports[at] = finding;
      if (options.all !== true && finding.defect !== null) reportLimit = Math.min(reportLimit, at + 1);
      if (finding.defect !== null) options.failed?.(finding, at);
      progress?.count((done += 1));
      options.spent?.(seconds, at);
    });
    await finish?.();
    return reports.slice(0, reportLimit);
  } catch (error) {
    if (workerOptions.cast == null || !(error instanceof WorkerExitedError)) throw error;
    throw new SimUsageError(`${workerOptions.cast} could not be run (${error.message}); see the error above`);
  } finally {
    reportLimit = 0;
    progress?.end();
    shrinking?.display.end();
    process.off("SIGINT", exitInterrupted);
    end?.();
  }
}

export async function runTask(
  workerOptions: WorkerOptions,
  task: SimTask,
  options: RunTasksOptions = {},
): Promise<RunReport> {
  const [report] = await runTasks(workerOptions, [task], options);
  if (report === undefined) throw new Error("a task has a finding");
  return report;
}

type AcquiredPool = {
  readonly pool: SimWorkerPool;
  readonly versions?: readonly number[];
  /** Called after the last task completes. `end` is called afterwards, even on an error. */
  readonly finish?: () => Promise<void>;
  readonly end?: () => void;
};

async function acquirePool(
  { mutant, cast = null, kernel = null }: WorkerOptions,
  { reached, branches }: RunTasksOptions,
): Promise<AcquiredPool> {
  const bugs = typeof mutant === "string" ? mutant.split(",").map(readMutant) : (mutant ?? []);
  // Collect coverage and reuse idle workers only when testing this checkout's kernel, not a custom protocol or another
  // checkout.
  const isOwnKernel = cast === null && kernel === null;
  if (isOwnKernel && reached !== undefined) {
    const bundle = await createCoverageBundle(WORKER_ENTRY, bugs);
    const pool = createSimWorkerPool(bundle, [
      branches === true ? COVERAGE_FLAGS.branches : COVERAGE_FLAGS.functions,
    ]);
    const finish = async (): Promise<void> => {
      const accumulator = createCoverageAccumulator(bundle.text, bundle.map);
      for (const coverage of await pool.collectCoverage()) accumulator.add(coverage);
      reached(accumulator.result());
    };
    return { pool, finish, end: () => pool.end() };
  }
  if (!isOwnKernel || warm === null) {
    const pool = createSimWorkerPool(
      await createBundle(WORKER_ENTRY, bugs, { cast, kernel }),
      [],
      cast === null ? [] : ["--enable-source-maps"],
    );
    return { pool, end: () => pool.end() };
  }
  const { switches, pools } = warm;
  const { versions, fixed } = switches.settingOf(bugs);
  const key = JSON.stringify(fixed);
  const pool = pools.get(key) ?? createBundle(WORKER_ENTRY, fixed, { switches }).then(createSimWorkerPool);
  pools.delete(key);
  pools.set(key, pool);
  for (const old of [...pools.values()].slice(0, -WARM_POOLS_MAX)) (await old).killIdleWorkers();
  return { pool: await pool, versions };
}
