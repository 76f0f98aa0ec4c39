/**
 * A pool of worker processes that run the same bundle. Each worker handles one task at a time, and is reused so that
 * its code stays compiled.
 */
import { type ChildProcess, fork } from "node:child_process";
import { SimUsageError } from "../command-spec.ts";
import { COVERAGE_REQUEST, type WorkerCoverage } from "../coverage/worker-protocol.ts";
import { type BundleFile, BUNDLE_V8_FLAGS } from "./bundle.ts";
import type { SimTaskResponse, SimTask } from "./worker.ts";

export type SimWorkerPool = {
  /** Runs the task on an idle worker, or starts a new one. Rejects if the worker fails. */
  run(task: SimTask): Promise<Extract<SimTaskResponse, { readonly ok: true }>>;
  /** Collects the code coverage of every worker. All workers must be idle. */
  collectCoverage(): Promise<readonly WorkerCoverage[]>;
  /** Kills the idle workers. */
  killIdleWorkers(): void;
  /** Kills all workers and deletes the bundle. */
  end(): void;
};

export class WorkerExitedError extends Error {}

/**
 * @param args command-line arguments for each worker
 * @param flags additional flags for Node.js itself
 */
export function createSimWorkerPool(
  { program, remove }: BundleFile,
  args: readonly string[] = [],
  flags: readonly string[] = [],
): SimWorkerPool {
  const all: ChildProcess[] = [];
  const idle: ChildProcess[] = [];
  return {
    async run(task) {
      const child = idle.pop() ?? fork(program, args, { execArgv: [...BUNDLE_V8_FLAGS, ...flags] });
      if (!all.includes(child)) all.push(child);
      const response = (await sendRequest(child, task)) as SimTaskResponse;
      idle.push(child);
      if (response.ok) return response;
      if (response.isMistake === true) throw new SimUsageError(`invalid --cast file: ${response.error}`);
      throw new Error(`the simulator failed: ${response.error}`);
    },
    collectCoverage: () =>
      Promise.all(idle.map(async (child) => (await sendRequest(child, COVERAGE_REQUEST)) as WorkerCoverage)),
    killIdleWorkers() {
      for (const child of idle.splice(0)) child.kill();
    },
    end() {
      for (const child of all) child.kill();
      remove();
    },
  };
}

function sendRequest(child: ChildProcess, task: SimTask | typeof COVERAGE_REQUEST): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null): void =>
      reject(new WorkerExitedError(`a worker exited with ${code ?? "a signal"}`));
    child.once("exit", onExit);
    child.once("message", (response) => {
      child.off("exit", onExit);
      resolve(response);
    });
    child.send(task, () => {}); // Ignore send errors, because the exit handler reports a dead worker.
  });
}
