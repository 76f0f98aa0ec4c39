/**
 * A pool of worker processes that run the same bundle. Each worker handles one task at a time, and is reused so that
 * its code stays compiled.
 */
import { type ChildProcess, fork } from "node:child_process";
import type { ShrinkProgress } from "../../runner/checking/check-script.ts";
import { EXIT } from "../command-spec.ts";
import { COVERAGE_REQUEST, type WorkerCoverage } from "../coverage/worker-protocol.ts";
import { type BundleFile, BUNDLE_V8_FLAGS } from "./bundle.ts";
import type { SimTaskResponse, SimTask } from "./worker.ts";

type ShrinkListener = (progress: ShrinkProgress) => void;
type SimTaskResult = Extract<SimTaskResponse, { readonly ok: true }>;

export type SimWorkerPool<Task = SimTask, Result = SimTaskResult> = {
  /** Runs the task on an idle worker, or starts a new one. Rejects if the worker fails. */
  run(task: Task, onShrinkRun?: ShrinkListener): Promise<Result>;
  /** Collects the code coverage of every worker. All workers must be idle. */
  collectCoverage(): Promise<readonly WorkerCoverage[]>;
  /** Kills the idle workers. */
  killIdleWorkers(): void;
  /** Kills all workers and deletes the bundle. */
  end(): void;
};

/** A worker has exited because the reader of its output closed the pipe. */
export class ClosedPipeError extends Error {}

/** The file of `--cast` or `--invariant` misuses its API. */
export class PlugInError extends Error {}

export class WorkerExitedError extends Error {
  /** The worker's exit status, or the name of the signal that ended it. */
  readonly status: number | string;

  constructor(status: number | string) {
    super(`a worker exited with ${status}`);
    this.status = status;
  }
}

/**
 * @param args command-line arguments for each worker
 * @param flags additional flags for Node.js itself
 * @param env additional environment variables
 */
export function createSimWorkerPool<Task extends object = SimTask, Result = SimTaskResult>(
  { program, remove }: BundleFile,
  args: readonly string[] = [],
  flags: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
): SimWorkerPool<Task, Result> {
  const options = { execArgv: [...BUNDLE_V8_FLAGS, ...flags], env: { ...process.env, ...env } };
  const all: ChildProcess[] = [];
  const idle: ChildProcess[] = [];
  return {
    async run(task, onShrinkRun) {
      const child = idle.pop() ?? fork(program, args, options);
      if (!all.includes(child)) all.push(child);
      const response = (await sendRequest(child, task, onShrinkRun)) as SimTaskResponse;
      idle.push(child);
      if (response.ok) return response as Result;
      if (response.isMistake === true) throw new PlugInError(response.error);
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

function sendRequest(
  child: ChildProcess,
  task: object | typeof COVERAGE_REQUEST,
  onShrinkRun?: ShrinkListener,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null, signal: string | null): void =>
      reject(
        code === EXIT.closedPipe
          ? new ClosedPipeError()
          : new WorkerExitedError(code ?? signal ?? "a signal"),
      );
    const onMessage = (message: { readonly shrinking?: ShrinkProgress }): void => {
      if (message.shrinking !== undefined) return onShrinkRun?.(message.shrinking);
      child.off("exit", onExit).off("message", onMessage);
      resolve(message);
    };
    child.once("exit", onExit).on("message", onMessage);
    child.send(task, () => {}); // Ignore send errors, because the exit handler reports a dead worker.
  });
}
