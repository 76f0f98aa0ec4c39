/**
 * A pool of worker processes that run the same bundle. Each worker handles one task at a time, and is reused so that
 * its code stays compiled.
 */
import { type ChildProcess, fork } from "node:child_process";
import { Usage } from "./command.ts";
import { COVERAGE, type Covered } from "./covered.ts";
import { type Packed, PACKED_FLAGS } from "./pack.ts";
import type { Answer, Task } from "./worker.ts";

export type Pool = {
  /** Runs the task on an idle worker, or starts a new one. Rejects if the worker fails. */
  run(task: Task): Promise<Extract<Answer, { readonly ok: true }>>;
  /** Collects the code coverage of every worker. All workers must be idle. */
  collectCoverage(): Promise<readonly Covered[]>;
  /** Kills the idle workers. */
  killIdleWorkers(): void;
  /** Kills all workers and deletes the bundle. */
  end(): void;
};

export class WorkerEnded extends Error {}

/**
 * @param words command-line arguments for each worker
 * @param flags additional flags for Node.js itself
 */
export function createPool(
  { program, remove }: Packed,
  words: readonly string[] = [],
  flags: readonly string[] = [],
): Pool {
  const all: ChildProcess[] = [];
  const free: ChildProcess[] = [];
  return {
    async run(task) {
      const child = free.pop() ?? fork(program, words, { execArgv: [...PACKED_FLAGS, ...flags] });
      if (!all.includes(child)) all.push(child);
      const answer = (await ask(child, task)) as Answer;
      free.push(child);
      if (answer.ok) return answer;
      if (answer.isMistake === true) throw new Usage(`invalid --cast file: ${answer.error}`);
      throw new Error(`the simulator failed: ${answer.error}`);
    },
    collectCoverage: () => Promise.all(free.map(async (child) => (await ask(child, COVERAGE)) as Covered)),
    killIdleWorkers() {
      for (const child of free.splice(0)) child.kill();
    },
    end() {
      for (const child of all) child.kill();
      remove();
    },
  };
}

function ask(child: ChildProcess, task: Task | typeof COVERAGE): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const gone = (code: number | null): void =>
      reject(new WorkerEnded(`a worker exited with ${code ?? "a signal"}`));
    child.once("exit", gone);
    child.once("message", (answer) => {
      child.off("exit", gone);
      resolve(answer);
    });
    child.send(task, () => {}); // Ignore send errors, because the exit handler reports a dead worker.
  });
}
