/**
 * Spawns child processes. Node emits some spawn failures as events and throws others, either of which could crash a
 * server. This module returns every failure as a result with an explanation.
 */
import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { okResult, errorResult, type Result } from "../../kernel/core/base/result.ts";
import { errnoOf } from "./io/os-error.ts";
import { explainSpawnError } from "./spawn-errors.ts";

export type ProgramOptions = SpawnOptions & { readonly cwd?: string };
/**
 * The result of a spawn. On failure, the code is an errno name or Node error code, and the detail is a phrase to follow
 * the program's name.
 */
export type SpawnResult = Result<RunningProcess, string>;
export type RunningProcess = ChildProcess & { readonly pid: number };

const RETRY_INTERVAL_MS = 100;
/**
 * How long to retry starting a program after a transient error, such as its executable still being copied or too many
 * processes running.
 */
const SHORTAGE_RETRY_MS = 10_000;
/** Retry period for a missing or non-executable program, which may be in the middle of being reinstalled. */
const REINSTALL_RETRY_MS = 1_000;

/** How long to keep retrying a spawn, by error code. */
const RETRY_PERIOD_MS: ReadonlyMap<string, number> = new Map([
  ...["ETXTBSY", "EAGAIN", "EMFILE", "ENFILE", "ENOMEM"].map((code) => [code, SHORTAGE_RETRY_MS] as const),
  ...["ENOENT", "EACCES"].map((code) => [code, REINSTALL_RETRY_MS] as const),
]);

export async function startProgram(argv: readonly string[], options: ProgramOptions): Promise<SpawnResult> {
  const [program = "", ...args] = argv;
  let error: unknown;
  try {
    const child = spawn(program, args, options);
    // This listener also absorbs later errors from failed `kill` calls.
    const failure = new Promise((done) => child.on("error", done));
    if (isRunning(child)) return okResult(child);
    error = await failure;
  } catch (thrown) {
    error = thrown;
  }
  const code = errnoOf(error);
  const cause = explainSpawnError(code, program, options.cwd ?? ".", options.env?.["PATH"]);
  return errorResult(code, `cannot be started (${code}): ${cause}`);
}

function isRunning(child: ChildProcess): child is RunningProcess {
  return child.pid !== undefined;
}

/** Spawns a program, retrying transient failures until the retry period ends or `stop` is aborted. */
export async function startProgramWithRetry(
  argv: readonly string[],
  options: ProgramOptions,
  stop: AbortSignal,
): Promise<SpawnResult> {
  const startedAt = performance.now();
  for (;;) {
    const started = await startProgram(argv, options);
    if (started.ok || performance.now() - startedAt >= (RETRY_PERIOD_MS.get(started.code) ?? 0))
      return started;
    await setTimeout(RETRY_INTERVAL_MS, undefined, { signal: stop }).catch(() => {}); // Aborting `stop` ends the wait early.
    if (stop.aborted) return started;
  }
}

/**
 * @param pid  a process ID, or a negated process group ID
 * @returns whether the process still exists
 */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch (error) {
    return errnoOf(error) !== "ESRCH";
  }
}
