/** Distributes schedules across worker processes until one fails or all have passed. */
import { type ChildProcess, fork } from "node:child_process";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { type Mutant, mutantNames, readMutant } from "../../../sim/cli/mutant.ts";
import { pack, PACKED_FLAGS } from "../../../sim/cli/pack.ts";
import { countOf } from "../../usage.ts";
import type { Verdict } from "./judge.ts";
import { planSchedule, printSchedule } from "./plan.ts";
import type { Task } from "./worker.ts";

const WORKER = new URL("./worker.ts", import.meta.url);
export const SCHEDULES = 1_000;
const TOGETHER = 50;
/**
 * Timeout for one task, about 100 times its duration on a busy machine. A kernel that never terminates counts as a
 * failure.
 */
const ANSWER_MS_MAX = 300_000;

export type Search = {
  readonly schedules: number;
  readonly seed: number;
  readonly jobs: number;
  /** A mutant from `test/mutants/` to apply to a copy of the kernel. */
  readonly mutant: Mutant | null;
  /** Timeout for a worker's response. If it expires, the worker's task counts as failed. */
  readonly timeoutMs?: number;
  readonly progress?: (done: number) => void;
};
/** The first failing schedule. After a timeout, it describes the range of seeds that contains the hanging schedule. */
type Wrong = {
  readonly seed: number;
  readonly schedules: number;
  readonly schedule: string;
  readonly wrong: string;
};
export type Found = Record<"schedules" | "conflicts" | "equalTimes" | "resigned", number> & {
  readonly found: Wrong | null;
};

export async function search(asked: Search): Promise<Found> {
  const { schedules, seed, jobs, mutant, timeoutMs: answerMs = ANSWER_MS_MAX, progress } = asked;
  const { program, remove } = await pack(WORKER, mutant);
  const sum = { schedules: 0, conflicts: 0, equalTimes: 0, resigned: 0 };
  let next = seed;
  let found: Wrong | null = null;

  async function work(): Promise<void> {
    const child = fork(program, { execArgv: [...PACKED_FLAGS] });
    try {
      while (next < seed + schedules && found === null) {
        const task: Task = { from: next, count: Math.min(TOGETHER, seed + schedules - next) };
        next += task.count;
        const verdicts = await answerOf(child, task, answerMs);
        if (verdicts === null) found ??= silence(task, answerMs);
        for (const [nth, { conflict, equalTimes, resigned, wrong }] of (verdicts ?? []).entries()) {
          sum.schedules += 1;
          sum.conflicts += Number(conflict);
          sum.equalTimes += Number(equalTimes);
          sum.resigned += Number(resigned);
          const at = task.from + nth;
          if (wrong !== null)
            found ??= { seed: at, schedules: 1, schedule: printSchedule(planSchedule(at)), wrong };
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
function answerOf(child: ChildProcess, task: Task, answerMs: number): Promise<readonly Verdict[] | null> {
  return new Promise((done, fail) => {
    const gone = (code: number | null): void => fail(new Error(`a worker ended with ${code}`));
    const late = setTimeout(() => done(null), answerMs);
    child.once("exit", gone);
    child.once("message", (message) => {
      child.off("exit", gone);
      clearTimeout(late);
      done(message as Verdict[]);
    });
    child.send(task);
  });
}

function silence({ from, count }: Task, answerMs: number): Wrong {
  const wrong = `no answer in ${answerMs} ms for the seeds ${from} to ${from + count - 1}`;
  return { seed: from, schedules: count, schedule: "", wrong };
}

/**
 * Loads a mutant by name.
 * @throws RangeError if no mutant has this name
 */
export function mutantOf(name: string): Mutant {
  const names = mutantNames();
  if (!names.includes(name)) throw new RangeError(`--mutant is one of ${names.join(", ")}`);
  return readMutant(name);
}

export function parseOptions(args: readonly string[]): Search & { readonly json: boolean } {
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
    schedules: countOf("--schedules", values.schedules) ?? SCHEDULES,
    seed: countOf("--seed", values.seed) ?? 1,
    jobs: countOf("--jobs", values.jobs) ?? availableParallelism(),
    mutant: values.mutant === undefined ? null : mutantOf(values.mutant),
    json: values.json === true,
  };
}
