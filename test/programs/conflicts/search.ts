/** Schedules spread over processes, until one goes wrong. */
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
/** Of one task: a hundred times what it takes on a busy machine. A kernel that never ends is wrong, too. */
const ANSWER_MS_MAX = 300_000;

export type Search = {
  readonly schedules: number;
  readonly seed: number;
  readonly jobs: number;
  /** A bug of `test/mutants/` that is planted in a copy of the kernel. */
  readonly mutant: Mutant | null;
  /** How long a process may be silent; what it was asked then went wrong. */
  readonly answerMs?: number;
  readonly progress?: (done: number) => void;
};
/** The first schedule that went wrong, in words; or so many from this seed on, one of which never ended. */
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
  const { schedules, seed, jobs, mutant, answerMs = ANSWER_MS_MAX, progress } = asked;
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
      child.kill("SIGKILL"); // one that never ends does not hear of anything else
    }
  }

  try {
    await Promise.all(Array.from({ length: jobs }, work));
  } finally {
    remove();
  }
  return { ...sum, found };
}

/** Null when the process is silent. */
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

/** @throws RangeError for a bug that there is not */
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
