/** Stops a process with a timeout, and describes its threads if it does not exit. */
import { readdirSync, readFileSync } from "node:fs";
import { pause, type RunningProcess } from "../../support/rig/child-processes.ts";

const POLL_INTERVAL_MS = 10;

/**
 * Sends a signal and waits for the process to exit. Returns null if it exits in time, and otherwise a description of
 * its threads.
 */
export async function stopWithTimeout(
  running: RunningProcess,
  signal: NodeJS.Signals,
  timeoutMs: number,
): Promise<string | null> {
  const hasEnded = (): boolean => running.end() !== null;
  running.signal(signal);
  const deadline = performance.now() + timeoutMs;
  while (!hasEnded() && performance.now() < deadline) await pause(POLL_INTERVAL_MS);
  return hasEnded() ? null : `still running ${timeoutMs} ms after ${signal}: ${describeThreads(running.pid)}`;
}

/** Reads the name, state and wait channel of each thread of a process from `/proc`. */
function describeThreads(pid: number): string {
  try {
    const tasks = `/proc/${pid}/task`;
    const states = readdirSync(tasks).map((each) => {
      const [, name, state] = /\((.*)\) (\S)/.exec(readFileSync(`${tasks}/${each}/stat`, "utf8")) ?? [];
      return `${name} ${state} in ${readFileSync(`${tasks}/${each}/wchan`, "utf8")}`;
    });
    return states.join(", ");
  } catch {
    return "a thread has just exited";
  }
}
