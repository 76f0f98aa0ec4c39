/** The processes that run one packed worker. Each gets one task at a time, and waits for the next with its code compiled. */
import { type ChildProcess, fork } from "node:child_process";
import { Usage } from "./command.ts";
import { COVERAGE, type Covered } from "./covered.ts";
import { type Packed, PACKED_FLAGS } from "./pack.ts";
import type { Answer, Task } from "./worker.ts";

export type Pool = {
  /** By a free process, or by a new one. Rejects when the worker fails. */
  run(task: Task): Promise<Extract<Answer, { readonly ok: true }>>;
  /** What each process has run of its program; all must be free. */
  covered(): Promise<readonly Covered[]>;
  /** Ends the free processes. */
  rest(): void;
  /** Ends all processes, and removes the program. */
  end(): void;
};

export class WorkerEnded extends Error {}

/** @param words  of the worker's command line; `flags` are those of Node */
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
    covered: () => Promise.all(free.map(async (child) => (await ask(child, COVERAGE)) as Covered)),
    rest() {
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
    child.send(task, () => {}); // its end is the error
  });
}
