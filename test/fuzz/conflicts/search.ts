/** Distributes schedules across worker processes until one fails or all have passed. */
import { type ChildProcess, fork } from "node:child_process";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { type Mutant, mutantNames, readMutant } from "../../../sim/cli/mutation/mutant-file.ts";
import { createBundle, BUNDLE_V8_FLAGS } from "../../../sim/cli/workers/bundle.ts";
import { parseCountOption } from "../../support/script-arguments.ts";
import type { ScheduleVerdict } from "./winner-checker.ts";
import { generateSchedule, printSchedule } from "./schedule.ts";
import type { SeedBatch } from "./worker.ts";

const WORKER = new URL("./worker.ts", import.meta.url);
export const DEFAULT_SCHEDULES = 1_000;
const SCHEDULES_PER_TASK = 50;
/**
 * Timeout for one task, about 100 times its duration on a busy machine. A kernel that never terminates counts as a
 * failure.
 */
const TASK_TIMEOUT_MS = 300_000;

export type ConflictSearchOptions = {
  readonly schedules: number;
  readonly seed: number;
  readonly jobs: number;
  /** A mutant from `test/simulation/mutants/` to apply to a copy of the kernel. */
  readonly mutant: Mutant | null;
  /** Timeout for a worker's response. If it expires, the worker's task counts as failed. */
  readonly timeoutMs?: number;
  readonly progress?: (done: number) => void;
};
/** The first failing schedule. After a timeout, it describes the range of seeds that contains the hanging schedule. */
type ScheduleFailure = {
  readonly seed: number;
  readonly schedules: number;
  readonly schedule: string;
  readonly wrong: string;
};
export type ConflictSearchResult = Record<"schedules" | "conflicts" | "equalTimes" | "resigned", number> & {
  readonly found: ScheduleFailure | null;
};

export async function search(options: ConflictSearchOptions): Promise<ConflictSearchResult> {
  const { schedules, seed, jobs, mutant, timeoutMs = TASK_TIMEOUT_MS, progress } = options;
  const { program, remove } = await createBundle(WORKER, mutant);
  const sum = { schedules: 0, conflicts: 0, equalTimes: 0, resigned: 0 };
  let next = seed;
  let found: ScheduleFailure | null = null;

  async function work(): Promise<void> {
    const child = fork(program, { execArgv: [...BUNDLE_V8_FLAGS] });
    try {
      while (next < seed + schedules && found === null) {
        const task: SeedBatch = { from: next, count: Math.min(SCHEDULES_PER_TASK, seed + schedules - next) };
        next += task.count;
        const verdicts = await runTask(child, task, timeoutMs);
        if (verdicts === null) found ??= timeoutFailure(task, timeoutMs);
        for (const [nth, { conflict, equalTimes, resigned, wrong }] of (verdicts ?? []).entries()) {
          sum.schedules += 1;
          sum.conflicts += Number(conflict);
          sum.equalTimes += Number(equalTimes);
          sum.resigned += Number(resigned);
          const at = task.from + nth;
          if (wrong !== null)
            found ??= { seed: at, schedules: 1, schedule: printSchedule(generateSchedule(at)), wrong };
        }
        progress?.(sum.schedules);
      }
    } finally {
      child.kill("SIGKILL"); // A hung worker would not handle any other signal.
    }
  }

  try {
    await Promise.all(Array.from({ length: jobs }, work));
  } finally {
    remove();
  }
  return { ...sum, found };
}

/** Sends a task to a worker and returns its verdicts, or null after a timeout. */
function runTask(
  child: ChildProcess,
  task: SeedBatch,
  timeoutMs: number,
): Promise<readonly ScheduleVerdict[] | null> {
  return new Promise((done, fail) => {
    const onExit = (code: number | null): void => fail(new Error(`a worker exited with status ${code}`));
    const timer = setTimeout(() => done(null), timeoutMs);
    child.once("exit", onExit);
    child.once("message", (message) => {
      child.off("exit", onExit);
      clearTimeout(timer);
      done(message as ScheduleVerdict[]);
    });
    child.send(task);
  });
}

function timeoutFailure({ from, count }: SeedBatch, timeoutMs: number): ScheduleFailure {
  const wrong = `no response within ${timeoutMs} ms for seeds ${from} to ${from + count - 1}`;
  return { seed: from, schedules: count, schedule: "", wrong };
}

/**
 * Loads a mutant by name.
 * @throws RangeError if no mutant has this name
 */
export function mutantOf(name: string): Mutant {
  const names = mutantNames();
  if (!names.includes(name)) throw new RangeError(`--mutant must be one of ${names.join(", ")}`);
  return readMutant(name);
}

export function parseOptions(args: readonly string[]): ConflictSearchOptions & { readonly json: boolean } {
  const text = { type: "string" } as const;
  const options = {
    schedules: text,
    seed: text,
    jobs: text,
    mutant: text,
    json: { type: "boolean" },
  } as const;
  const { values } = parseArgs({ args: [...args], options });
  return {
    schedules: parseCountOption("--schedules", values.schedules) ?? DEFAULT_SCHEDULES,
    seed: parseCountOption("--seed", values.seed) ?? 1,
    jobs: parseCountOption("--jobs", values.jobs) ?? availableParallelism(),
    mutant: values.mutant === undefined ? null : mutantOf(values.mutant),
    json: values.json === true,
  };
}
