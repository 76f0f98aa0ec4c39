/**
 * Runs child processes and measures their elapsed time, CPU time and peak memory, including those of their descendants.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { checkedPid } from "../../support/rig/process-ids.ts";

const TICKS_PER_SECOND = 100; // USER_HZ on Linux
const MIN_SAMPLE_INTERVAL_MS = 10; // Initial interval between samples of memory usage.
/**
 * The sampling interval grows to this fraction of the elapsed time. VmHWM never decreases, so only a peak just before
 * exit is missed.
 */
const SAMPLE_INTERVAL_FRACTION = 0.02;
const STDERR_TAIL_LENGTH = 4096; // Number of trailing characters of stderr to include in an error.

export type ResourceUsage = {
  readonly seconds: number;
  /** CPU time of the process and of all descendants that it has waited for. */
  readonly processorSeconds: number;
  /** Peak resident memory of the largest single process in the process tree. */
  readonly peakMiB: number;
};

export type CommandLine = readonly [program: string, ...words: string[]];
export type ProcessEnvironment = Readonly<Record<string, string | undefined>>;

/**
 * A minimal environment shared by all measured processes. Variables such as NODE_EXTRA_CA_CERTS would slow down Node's
 * start.
 */
export const BASE_ENVIRONMENT: ProcessEnvironment = { PATH: process.env["PATH"], LC_ALL: "C" };

const running = new Set<ChildProcess>();

/**
 * Runs a command and returns its resource usage. Throws an error that includes stderr unless it exits with status 0.
 */
export async function runMeasured(
  command: CommandLine,
  extraEnv: ProcessEnvironment = {},
): Promise<ResourceUsage> {
  const [program, ...args] = command;
  const before = exitedChildrenCpuSeconds();
  const startBackground = performance.now();
  const child = spawn(program, args, {
    stdio: ["ignore", "ignore", "pipe"],
    detached: true,
    env: { ...BASE_ENVIRONMENT, ...extraEnv },
  });
  trackChild(child);
  let stderr = "";
  child.stderr.on(
    "data",
    (bytes: Buffer) => (stderr = (stderr + bytes.toString()).slice(-STDERR_TAIL_LENGTH)),
  );
  let peakMiB = 0;
  let next: NodeJS.Timeout | undefined;
  const sampleMemory = (): void => {
    peakMiB = Math.max(peakMiB, peakMiBOfTree(child.pid));
    next = setTimeout(
      sampleMemory,
      Math.max(MIN_SAMPLE_INTERVAL_MS, SAMPLE_INTERVAL_FRACTION * (performance.now() - startBackground)),
    );
  };
  sampleMemory();
  const closed = new Promise((done) => child.once("close", done));
  try {
    const usage = await new Promise<ResourceUsage>((done, fail) => {
      child.once("error", fail);
      child.once("exit", (status, signal) => {
        const seconds = (performance.now() - startBackground) / 1_000;
        if (status === 0) done({ seconds, processorSeconds: exitedChildrenCpuSeconds() - before, peakMiB });
        else void closed.then(() => fail(new Error(`${command.join(" ")}: ${status ?? signal}: ${stderr}`)));
      });
    });
    return { ...usage, peakMiB };
  } finally {
    clearTimeout(next);
  }
}

/** Starts a background process whose stderr goes to the file descriptor `log`. Stop it with `stopProcess`. */
export function startBackground(
  command: CommandLine,
  log: number,
  extraEnv: ProcessEnvironment,
): ChildProcess {
  const [program, ...args] = command;
  const child = spawn(program, args, {
    stdio: ["ignore", "ignore", log],
    detached: true,
    env: { ...BASE_ENVIRONMENT, ...extraEnv },
  });
  trackChild(child);
  return child;
}

export async function stopProcess(child: ChildProcess, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((done) => child.once("exit", done));
  child.kill(signal);
  await ended;
}

/** Kills the process group of every child that is still running. */
export function killChildProcesses(): void {
  for (const { pid } of running)
    if (pid !== undefined) {
      try {
        process.kill(-checkedPid(pid), "SIGKILL");
      } catch {
        // The process has already exited.
      }
    }
}

export function isProgramOnPath(program: string): boolean {
  return spawnSync("sh", ["-c", 'command -v "$1"', "sh", program]).status === 0;
}

/** Returns the CPU time that a running process and its exited children have used so far. */
export function processorSecondsOf(pid: number): number {
  return sumTicks(readFileSync(`/proc/${pid}/stat`, "latin1"), 11, 15) / TICKS_PER_SECOND;
}

export function mainThreadSecondsOf(pid: number): number {
  return sumTicks(readFileSync(`/proc/${pid}/task/${pid}/stat`, "latin1"), 11, 13) / TICKS_PER_SECOND;
}

/** Returns the peak (VmHWM) or current (VmRSS) resident memory of a running process. */
export function memoryMiBOf(pid: number, field: "VmHWM" | "VmRSS"): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  return Number(new RegExp(`${field}:\\s+([0-9]+) kB`).exec(status)?.[1] ?? 0) / 1024;
}

/** Returns the number of bytes that a running process has read so far, from files, sockets or the page cache. */
export function bytesReadBy(pid: number): number {
  return Number(/^rchar: ([0-9]+)$/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))?.[1]);
}

/** Returns the CPU time of all exited children of this process, including their descendants. */
function exitedChildrenCpuSeconds(): number {
  return sumTicks(readFileSync("/proc/self/stat", "latin1"), 13, 15) / TICKS_PER_SECOND;
}

/**
 * Sums a range of fields of /proc/PID/stat. Fields are counted from after the command name, which may contain spaces.
 */
function sumTicks(stat: string, from: number, end: number): number {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields.slice(from, end).reduce((sum, each) => sum + Number(each), 0);
}

function peakMiBOfTree(pid: number | undefined): number {
  if (pid === undefined) return 0;
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").split(" ").filter(Boolean);
    return Math.max(memoryMiBOf(pid, "VmHWM"), ...children.map((each) => peakMiBOfTree(Number(each))));
  } catch {
    return 0; // The process has already exited.
  }
}

function trackChild(child: ChildProcess): void {
  running.add(child);
  child.once("exit", () => running.delete(child));
  child.once("error", () => running.delete(child));
}
