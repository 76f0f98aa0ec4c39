/** Runs programs and says what they cost: time, processor time and memory, with all that they start themselves. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";

const TICKS_PER_SECOND = 100; // USER_HZ of Linux
const LOOK_MS = 10; // between looks at memory, at first
const LOOK_SHARE = 0.02; // of the time so far. VmHWM only grows: only what a process takes at its very end is missed
const SAID_MAX = 4096; // characters of an error, from its end

export type Used = {
  readonly seconds: number;
  /** Processor time of the program and of all that it has waited for. */
  readonly processorSeconds: number;
  /** Of the largest single process. */
  readonly peakMiB: number;
};

export type Command = readonly [program: string, ...words: string[]];
export type Environment = Readonly<Record<string, string | undefined>>;

/** All programs get the same: variables such as NODE_EXTRA_CA_CERTS make each Node slower. */
export const ENVIRONMENT: Environment = { PATH: process.env["PATH"], LC_ALL: "C" };

const running = new Set<ChildProcess>();

/** Runs a program to its end. Any status but 0 is an error with what the program wrote to stderr. */
export async function run(command: Command, more: Environment = {}): Promise<Used> {
  const [program, ...words] = command;
  const before = processorSecondsOfEnded();
  const start = performance.now();
  const child = spawn(program, words, {
    stdio: ["ignore", "ignore", "pipe"],
    detached: true,
    env: { ...ENVIRONMENT, ...more },
  });
  remember(child);
  let said = "";
  child.stderr.on("data", (bytes: Buffer) => (said = (said + bytes.toString()).slice(-SAID_MAX)));
  let peakMiB = 0;
  let next: NodeJS.Timeout | undefined;
  const look = (): void => {
    peakMiB = Math.max(peakMiB, peakMiBOfTree(child.pid));
    next = setTimeout(look, Math.max(LOOK_MS, LOOK_SHARE * (performance.now() - start)));
  };
  look();
  const closed = new Promise((done) => child.once("close", done));
  try {
    const used = await new Promise<Used>((done, fail) => {
      child.once("error", fail);
      child.once("exit", (status, signal) => {
        const seconds = (performance.now() - start) / 1_000;
        if (status === 0) done({ seconds, processorSeconds: processorSecondsOfEnded() - before, peakMiB });
        else void closed.then(() => fail(new Error(`${command.join(" ")}: ${status ?? signal}: ${said}`)));
      });
    });
    return { ...used, peakMiB };
  } finally {
    clearTimeout(next);
  }
}

/** Starts a program that runs until `end`; its log goes to a file. */
export function start(command: Command, log: number, more: Environment): ChildProcess {
  const [program, ...words] = command;
  const child = spawn(program, words, {
    stdio: ["ignore", "ignore", log],
    detached: true,
    env: { ...ENVIRONMENT, ...more },
  });
  remember(child);
  return child;
}

export async function end(child: ChildProcess, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((done) => child.once("exit", done));
  child.kill(signal);
  await ended;
}

/** Kills what was started and has not ended, each with its process group. */
export function endAll(): void {
  for (const { pid } of running)
    if (pid !== undefined) {
      try {
        process.kill(-pid, "SIGKILL");
      } catch {
        // It has ended meanwhile.
      }
    }
}

export function has(program: string): boolean {
  return spawnSync("sh", ["-c", 'command -v "$1"', "sh", program]).status === 0;
}

/** Processor time that a running process has had so far, with its ended children. */
export function processorSecondsOf(pid: number): number {
  return ticksOf(readFileSync(`/proc/${pid}/stat`, "latin1"), 11, 15) / TICKS_PER_SECOND;
}

export function mainThreadSecondsOf(pid: number): number {
  return ticksOf(readFileSync(`/proc/${pid}/task/${pid}/stat`, "latin1"), 11, 13) / TICKS_PER_SECOND;
}

/** A size of a running process: the most that it ever had in memory, or what it has now. */
export function memoryMiBOf(pid: number, what: "VmHWM" | "VmRSS"): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  return Number(new RegExp(`${what}:\\s+([0-9]+) kB`).exec(status)?.[1] ?? 0) / 1024;
}

/** Processor time of all children of this process that have ended, and of theirs. */
function processorSecondsOfEnded(): number {
  return ticksOf(readFileSync("/proc/self/stat", "latin1"), 13, 15) / TICKS_PER_SECOND;
}

/** Sum of some fields of /proc/PID/stat, counted from behind the name, which may have spaces. */
function ticksOf(stat: string, from: number, end: number): number {
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields.slice(from, end).reduce((sum, each) => sum + Number(each), 0);
}

function peakMiBOfTree(pid: number | undefined): number {
  if (pid === undefined) return 0;
  try {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").split(" ").filter(Boolean);
    return Math.max(memoryMiBOf(pid, "VmHWM"), ...children.map((each) => peakMiBOfTree(Number(each))));
  } catch {
    return 0; // it has ended meanwhile
  }
}

function remember(child: ChildProcess): void {
  running.add(child);
  child.once("exit", () => running.delete(child));
  child.once("error", () => running.delete(child));
}
