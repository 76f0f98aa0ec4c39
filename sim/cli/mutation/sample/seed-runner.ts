/** Runs seeds in worker processes on the instrumented kernel, and turns a worker that hangs or dies into a failed run. */
import { EXIT } from "../../command-spec.ts";
import { createBundle } from "../../workers/bundle.ts";
import { createSimWorkerPool, type SimWorkerPool, WorkerExitedError } from "../../workers/pool.ts";
import { createMutantSwitches } from "../mutant-switching.ts";
import type { FixedScript } from "../../coverage/fixed-scripts.ts";
import type { Sample } from "./draw-sample.ts";
import { ACTIVE_VARIABLE, type Hits } from "./switches.ts";

export type SeedTask = {
  readonly seed: number;
  /** If present, this script runs instead of the one that the seed generates. */
  readonly script?: FixedScript | undefined;
  readonly active: readonly number[];
  /** The active mutants that act while the kernel loads. They need a process that starts with them. */
  readonly activeAtLoad: readonly number[];
  readonly cpuSecondsMax: number;
};

export type SeedOutcome = {
  /** The oracle code, `hang` or `crash`, or null if the run passed. */
  readonly failure: string | null;
  readonly steps: number;
  readonly seconds: number;
  readonly hits: Hits;
  /** The kinds of faults, settings and log events in the run. Seeds that share few of them test different behaviour. */
  readonly features: readonly string[];
  /** The mutants that act while the kernel loads, for example in a function that builds a constant table. */
  readonly atLoad: readonly number[];
};

export type SeedRunner = { run(task: SeedTask): Promise<SeedOutcome>; end(): void };

/** A mutant may allocate without limit. */
const HEAP_LIMIT_FLAG = "--max-old-space-size=2048";
/** The failure for each way in which a mutant can end a worker. Any other exit is not the mutant's doing. */
const FAILURES_BY_EXIT: Readonly<Record<string, string>> = {
  SIGALRM: "hang",
  SIGABRT: "crash",
  SIGTRAP: "crash",
  1: "crash",
};

export async function startSeedRunner({ instrumented }: Sample): Promise<SeedRunner> {
  const caches = createMutantSwitches([]); // registers the kernel's caches, so that a worker can clear them
  const bundle = await createBundle(new URL("./seed-worker.ts", import.meta.url), null, {
    switches: {
      files: [...caches.files, ...instrumented.keys()],
      rewrite: (file, text) => caches.rewrite(file, instrumented.get(file) ?? text),
    },
  });
  const pools = new Map<string, SimWorkerPool<SeedTask, SeedOutcome>>();
  async function run(task: SeedTask): Promise<SeedOutcome> {
    const key = JSON.stringify(task.activeAtLoad);
    const env = task.activeAtLoad.length === 0 ? {} : { [ACTIVE_VARIABLE]: key };
    const pool = pools.get(key) ?? createSimWorkerPool(bundle, [], [HEAP_LIMIT_FLAG], env);
    pools.set(key, pool);
    try {
      return await pool.run(task);
    } catch (error) {
      if (!(error instanceof WorkerExitedError)) throw error;
      if (error.status === EXIT.unfinished) return await run(task);
      const failure = FAILURES_BY_EXIT[error.status];
      if (failure === undefined || (task.active.length === 0 && failure !== "hang")) throw error;
      return { failure, steps: 0, seconds: 0, hits: {}, features: [], atLoad: [] };
    }
  }
  return { run, end: () => pools.forEach((pool) => pool.end()) };
}
