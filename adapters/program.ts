/**
 * Starts other programs. Node reports some failures as an event and throws others, which would end a server; here each is an
 * answer, with its cause in words.
 */
import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { accepted, refused, type Result } from "../kernel/result.ts";
import { errnoOf } from "./os-error.ts";
import { causeOf } from "./program-trouble.ts";

export type ProgramOptions = SpawnOptions & { readonly cwd?: string };
/** The code is that of the system or of Node, the detail follows the name of the program in a sentence. */
export type Started = Result<Running, string>;
export type Running = ChildProcess & { readonly pid: number };

const AGAIN_MS = 100;
const SHORTAGE_MS = 10_000; // a copy of a large program, a burst of other processes
const REPLACEMENT_MS = 1_000; // between the removal of a program, or its first byte, and the end of the installation

/** How long a failure may still pass by itself. */
const PATIENCE_MS: ReadonlyMap<string, number> = new Map([
  ...["ETXTBSY", "EAGAIN", "EMFILE", "ENFILE", "ENOMEM"].map((code) => [code, SHORTAGE_MS] as const),
  ...["ENOENT", "EACCES"].map((code) => [code, REPLACEMENT_MS] as const),
]);

export async function startProgram(words: readonly string[], options: ProgramOptions): Promise<Started> {
  const [program = "", ...others] = words;
  let error: unknown;
  try {
    const child = spawn(program, others, options);
    const failure = new Promise((done) => child.on("error", done)); // a signal that is refused later is one, too
    if (isRunning(child)) return accepted(child);
    error = await failure;
  } catch (thrown) {
    error = thrown;
  }
  const code = errnoOf(error);
  const cause = causeOf(code, program, options.cwd ?? ".", options.env?.["PATH"]);
  return refused(code, `cannot be started (${code}): ${cause}`);
}

function isRunning(child: ChildProcess): child is Running {
  return child.pid !== undefined;
}

/** Tries again while the failure may pass, until it is stopped. */
export async function startPatiently(
  words: readonly string[],
  options: ProgramOptions,
  stop: AbortSignal,
): Promise<Started> {
  const began = performance.now();
  for (;;) {
    const started = await startProgram(words, options);
    if (started.ok || performance.now() - began >= (PATIENCE_MS.get(started.code) ?? 0)) return started;
    await setTimeout(AGAIN_MS, undefined, { signal: stop }).catch(() => {}); // ends early when it is stopped
    if (stop.aborted) return started;
  }
}

/**
 * @param pid  below zero: of a process group
 * @returns whether there is still such a process
 */
export function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch (error) {
    return errnoOf(error) !== "ESRCH";
  }
}
