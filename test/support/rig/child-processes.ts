/** Starts child processes for tests, collects their output, and polls for conditions. */
import { type ChildProcess, spawn } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { checkedPid } from "./process-ids.ts";
import { WAIT_TIMEOUT_MS } from "../time-limits.ts";

export { pause };

const FIRST_POLL_DELAY_MS = 5;
const POLL_DELAY_MS_MAX = 50;

export type ProcessResult = {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
};
export type Environment = Readonly<Record<string, string | undefined>>;

export type ProcessOptions = {
  /** The child's complete environment. Defaults to that of the test process. */
  readonly env?: Environment;
  readonly cwd?: string;
  /**
   * Starts the child in its own process group, so that signals also reach its descendants and Ctrl-C in the terminal
   * does not. A test that sets this option must call `killProcessGroups` at the end.
   */
  readonly group?: boolean;
};

export type RunningProcess = {
  /** Throws if the process could not be started. */
  readonly pid: number;
  /** Returns the combined stdout and stderr so far. */
  log(): string;
  /** Returns the exit status, the name of the terminating signal, or null while the process is running. */
  end(): number | string | null;
  /** Resolves with the exit status and the complete output when the process exits. */
  readonly ended: Promise<ProcessResult>;
  signal(signal: NodeJS.Signals): void;
  /** Sends the signal and waits for the exit. Returns the exit status, or null if the signal killed the process. */
  stop(signal: NodeJS.Signals): Promise<number | null>;
};

const groups = new Set<RunningProcess>();

export function spawnProcess(argv: readonly string[], options: ProcessOptions = {}): RunningProcess {
  const { group = false, ...spawnOptions } = options;
  const [command = "", ...args] = argv;
  const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"], detached: group, ...spawnOptions });
  let log = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (bytes: Buffer) => (log += bytes.toString()));
  const exited = new Promise<void>((done) => child.once("exit", () => done()).once("error", () => done()));
  const signal = (name: NodeJS.Signals): void => {
    if (child.pid === undefined) return;
    if (!group) return void child.kill(name);
    try {
      process.kill(-checkedPid(child.pid), name);
    } catch {
      // The process group has already exited.
    }
  };
  const running: RunningProcess = {
    get pid() {
      return checkedPid(child.pid);
    },
    log: () => log,
    end: () => child.signalCode ?? child.exitCode ?? (child.pid === undefined ? "not started" : null),
    ended: collectOutput(child),
    signal,
    async stop(name) {
      if (running.end() === null) signal(name);
      await exited;
      return child.exitCode;
    },
  };
  if (group) {
    groups.add(running);
    void running.ended.then(() => groups.delete(running));
  }
  return running;
}

/** Waits until the server logs that it is listening. Returns false if it exits first. */
export async function waitUntilListening(server: RunningProcess, timeoutMs: number): Promise<boolean> {
  const isSettled = (): boolean => server.end() !== null || server.log().includes('"listening"');
  await until("the server listens or exits", isSettled, timeoutMs);
  return server.end() === null;
}

/** Kills every process group that was started with `group` and is still running. */
export function killProcessGroups(): void {
  for (const each of groups) each.signal("SIGKILL");
}

/** Collects a child's output until it exits. The status is null if the command could not be started. */
export function collectOutput(child: ChildProcess): Promise<ProcessResult> {
  let stdout = "";
  let stderr = "";
  child.stdout?.on("data", (bytes: Buffer) => (stdout += bytes.toString()));
  child.stderr?.on("data", (bytes: Buffer) => (stderr += bytes.toString()));
  return new Promise((done) => {
    child.once("error", ({ message }) => done({ status: null, stdout, stderr: `${stderr}${message}` }));
    child.once("close", (status) => done({ status, stdout, stderr }));
  });
}

/** Polls `condition` until it returns true, and throws an error that mentions `description` on timeout. */
export async function until(
  description: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs = WAIT_TIMEOUT_MS,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (let polls = 0; !(await condition()); polls++) {
    if (performance.now() > deadline) throw new Error(`timed out after ${timeoutMs} ms: ${description}`);
    await pauseBeforePoll(polls);
  }
}

/** Backs off between polls, because a fast poll takes CPU time from the server that it is waiting for. */
export function pauseBeforePoll(polls: number): Promise<void> {
  return pause(Math.min(POLL_DELAY_MS_MAX, FIRST_POLL_DELAY_MS + 2 * polls));
}
