/** Tasks spread over processes. The findings come in the order of the tasks, whichever process was faster. */
import { type ChildProcess, fork } from "node:child_process";
import type { Finding } from "../check/check.ts";
import { Usage } from "./command.ts";
import { COUNTED, COVERAGE, type Covered } from "./covered.ts";
import { PACKED_FLAGS } from "./pack.ts";
import type { Answer, Task } from "./worker.ts";

export type PoolOptions = {
  /** Number of tasks, and each by its place. */
  readonly count: number;
  readonly task: (at: number) => Task;
  /** Also what comes after the first trouble. */
  readonly all?: boolean;
  /** False: no further task begins. */
  readonly more: () => boolean;
  /** The packed program of a worker. */
  readonly worker: URL;
  /** It has a source map, for the stacks of errors. */
  readonly isMapped?: boolean;
  readonly jobs: number;
  /** `seconds`: the processor time that it took. */
  readonly found: (at: number, finding: Finding, seconds: number) => void;
  /** Told once by each worker what it has run of its program; without it nothing is counted. */
  readonly covered?: (covered: Covered) => void;
  /** Branches are counted as well: seeds take longer. */
  readonly branches?: boolean;
};

export class WorkerEnded extends Error {}

/** The findings up to the first with trouble, or all without any. Rejects when a worker fails. */
export async function runTasks({
  count,
  task,
  all = false,
  more,
  worker,
  isMapped = false,
  jobs,
  found,
  covered,
  branches = false,
}: PoolOptions): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  let next = 0;
  let end = count; // what comes after the first trouble is not asked for
  const workers: ChildProcess[] = [];

  const work = async (): Promise<void> => {
    if (next >= end) return;
    const child = fork(
      worker,
      covered === undefined ? [] : [branches ? COUNTED.branches : COUNTED.functions],
      { execArgv: [...PACKED_FLAGS, ...(isMapped ? ["--enable-source-maps"] : [])] },
    );
    workers.push(child);
    while (next < end && more()) {
      const at = next;
      next += 1;
      const answer = (await ask(child, task(at))) as Answer;
      if (!answer.ok && answer.isMistake === true)
        throw new Usage(`the file of --cast is wrong: ${answer.error}`);
      if (!answer.ok) throw new Error(`the simulator failed: ${answer.error}`);
      findings[at] = answer.finding;
      if (!all && answer.finding.trouble !== null) end = Math.min(end, at + 1);
      found(at, answer.finding, answer.seconds);
    }
    covered?.((await ask(child, COVERAGE)) as Covered);
  };

  try {
    await Promise.all(Array.from({ length: Math.min(jobs, count) }, work));
  } finally {
    for (const child of workers) child.kill();
  }
  return findings.slice(0, end);
}

function ask(child: ChildProcess, task: Task | typeof COVERAGE): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const gone = (code: number | null): void =>
      reject(new WorkerEnded(`a worker ended with ${code ?? "a signal"}`));
    child.once("exit", gone);
    child.once("message", (answer) => {
      child.off("exit", gone);
      resolve(answer);
    });
    child.send(task, () => {}); // its end is the error
  });
}
