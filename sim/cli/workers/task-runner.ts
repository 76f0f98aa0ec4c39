/**
 * Distributes simulation tasks to worker processes, which run the kernel with or without mutants. Reports are returned
 * in task order.
 */
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { RunReport, ShrinkProgress } from "../../runner/checking/check-script.ts";
import { type MutantSwitches, createMutantSwitches } from "../mutation/mutant-switching.ts";
import { EXIT, SimUsageError } from "../command-spec.ts";
import { COVERAGE_FLAGS, type ProbeHits, PROBES_FILE } from "../coverage/worker-protocol.ts";
import { type SourceChange, readMutant } from "../mutation/mutant-file.ts";
import { createBundle, createCoverageBundle } from "./bundle.ts";
import { createSimWorkerPool, PlugInError, type SimWorkerPool, WorkerExitedError } from "./pool.ts";
import { type ShrinkDisplay, startProgress, startShrinkDisplay } from "../output/progress.ts";
import { createCoverageAccumulator, type KernelCoverage } from "../coverage/kernel-coverage.ts";
import { onStopSignal, STOP_SIGNALS } from "../interruption.ts";
import type { PlugIns } from "../options.ts";
import { forEachInParallel } from "./parallel.ts";
import type { SimTask } from "./worker.ts";

/** Selects the code under test and the number of worker processes. */
export type WorkerOptions = PlugIns & {
  /** The mutants to apply: either comma-separated names or the source changes themselves. */
  readonly mutant?: string | readonly SourceChange[] | null;
  /** Number of parallel worker processes. The default is one per CPU. */
  readonly jobs?: number | null;
  /** Path of another checkout whose kernel is tested instead of ours. */
  readonly kernel?: string | null;
  /** True if the user has asked for determinism checks with `--check`. */
  readonly check?: boolean;
  /** True if standard output is reserved for JSON. */
  readonly json?: boolean;
};

export type RunTasksOptions = {
  /** Total number of tasks, or Infinity if it is unknown. If it is set, progress is displayed. */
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
  /** Collects coverage for each run instead of `reached`. */
  readonly probes?: ProbeListener;
};

export type ProbeListener = {
  /** Called once with the bundle and its source map. Returns the offsets of the probes in ascending order. */
  place(text: string, map: string): readonly number[];
  /** Called after each run. */
  record(at: number, report: RunReport, seconds: number, hits: ProbeHits): void;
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

export type SearchResult = {
  /** The finished runs in task order, each with the index of its task. An interruption can leave gaps. */
  readonly runs: readonly { readonly at: number; readonly report: RunReport }[];
  /** Set if a signal has ended the search. `reducing` is a task that had failed, and whose script was being reduced. */
  readonly interruption: { readonly reducing: number | null } | null;
};

/** Runs the tasks and returns their reports, up to the first failure. Exits the process on a stop signal. */
export async function runTasks(
  workerOptions: WorkerOptions,
  tasks: Iterable<SimTask>,
  options: RunTasksOptions = {},
): Promise<readonly RunReport[]> {
  const { runs, interruption } = await runSearch(workerOptions, tasks, options);
  if (interruption !== null) process.exit(EXIT.interrupted); // the exit handler deletes the bundle
  return runs.map(({ report }) => report);
}

/**
 * Runs the tasks up to the first failure, or until a stop signal arrives. A task is taken from the iterator only when a
 * worker is free.
 */
export async function runSearch(
  workerOptions: WorkerOptions,
  tasks: Iterable<SimTask>,
  options: RunTasksOptions = {},
): Promise<SearchResult> {
  const { pool, versions, finish, end } = await acquirePool(workerOptions, options);
  const progress =
    options.count === undefined ? null : startProgress(options.count, process.stderr, options.unit);
  const runs: SearchResult["runs"][number][] = [];
  let [reportLimit, failures] = [Infinity, 0];
  let stopListening = (): void => {};
  const signalled = new Promise<"interrupted">(
    (resolve) => (stopListening = onStopSignal(() => resolve("interrupted"))),
  );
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
      yield [at++, adaptTask(task, workerOptions)];
    }
  }
  function resultOf(isInterrupted: boolean): SearchResult {
    const reducing = runs.some(({ at }) => at === shrinking?.at) ? null : (shrinking?.at ?? null);
    return {
      runs: runs.filter(({ at }) => at < reportLimit).toSorted((a, b) => a.at - b.at),
      interruption: isInterrupted ? { reducing } : null,
    };
  }
  try {
    const work = forEachInParallel(numbered(), workerOptions.jobs ?? null, async ([at, task]) => {
      const { finding, seconds, hits } = await pool.run({ ...task, versions: versions ?? [] }, (shrunk) =>
        onShrinkRun(at, shrunk),
      );
      runs.push({ at, report: finding });
      if (finding.defect !== null) {
        if (options.all !== true) reportLimit = Math.min(reportLimit, at + 1);
        failures += 1;
        options.failed?.(finding, at);
      }
      progress?.count(runs.length, failures);
      options.spent?.(seconds, at);
      if (hits !== null) options.probes?.record(at, finding, seconds, hits);
    });
    return resultOf((await Promise.race([work.then(finish), signalled])) === "interrupted");
  } catch (error) {
    // A signal to the process group can end a worker before it reaches this process.
    if (error instanceof WorkerExitedError && STOP_SIGNALS.some((signal) => signal === error.status))
      return resultOf(true);
    const { cast = null, invariant = null } = workerOptions;
    if (error instanceof PlugInError)
      throw new SimUsageError(
        `invalid ${invariant === null ? "--cast" : "--invariant"} file: ${error.message}`,
      );
    if ((cast ?? invariant) === null || !(error instanceof WorkerExitedError)) throw error;
    throw new SimUsageError(`${cast ?? invariant} could not be run (${error.message}); see the error above`);
  } finally {
    reportLimit = 0;
    progress?.end();
    shrinking?.display.end();
    stopListening();
    end?.();
  }
}

/** A user's invariant may take measurements, so a determinism check repeats its run only on request. */
function adaptTask(task: SimTask, { invariant = null, check, json }: WorkerOptions): SimTask {
  return {
    ...(json === true ? { console: "stderr" } : {}),
    ...task,
    ...(invariant === null || check === true ? {} : { twice: false }),
  };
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

export function selectedMutants(mutant: WorkerOptions["mutant"]): readonly SourceChange[] {
  return typeof mutant === "string" ? mutant.split(",").map(readMutant) : (mutant ?? []);
}

type AcquiredPool = {
  readonly pool: SimWorkerPool;
  readonly versions?: readonly number[];
  /** Called after the last task completes. `end` is called afterwards, even on an error. */
  readonly finish?: () => Promise<void>;
  readonly end?: () => void;
};

async function acquirePool(
  { mutant, cast = null, invariant = null, kernel = null }: WorkerOptions,
  { reached, branches, probes }: RunTasksOptions,
): Promise<AcquiredPool> {
  const bugs = selectedMutants(mutant);
  if (probes !== undefined) {
    const bundle = await createCoverageBundle(WORKER_ENTRY, bugs, { invariant });
    const offsets = probes.place(bundle.text, bundle.map);
    writeFileSync(`${fileURLToPath(bundle.program)}${PROBES_FILE}`, JSON.stringify(offsets));
    const pool = createSimWorkerPool(bundle, [COVERAGE_FLAGS.probes]);
    return { pool, end: () => pool.end() };
  }
  // Collect coverage and reuse idle workers only when testing this checkout's kernel without a plug-in.
  const hasPlugIn = (cast ?? invariant) !== null;
  const isOwnKernel = !hasPlugIn && kernel === null;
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
      await createBundle(WORKER_ENTRY, bugs, { cast, invariant, kernel }),
      [],
      hasPlugIn ? ["--enable-source-maps"] : [],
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
