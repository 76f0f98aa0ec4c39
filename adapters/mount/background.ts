/**
 * A mount outlives its command: a second process with the same words mounts, speaks to the user until it has, and goes on alone. The first
 * one ends when the directory is there, with the status of the second if that fails.
 */
import { openSync, writeSync } from "node:fs";
import koffi from "koffi";
import { accepted, type Result } from "../../kernel/result.ts";
import { closeQuietly } from "../os-error.ts";
import { startProgram } from "../program.ts";

const READY = "MOUNT_READY";
const READY_FD = 3;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

const libc = koffi.load("libc.so.6");
const dup2 = libc.func("int dup2(int from, int to)");
const setsid = libc.func("int setsid()");

/** Whether this is the second process. */
export function isBackground(): boolean {
  return process.env[READY] !== undefined;
}

/** Runs the same command in the background; returns the exit status when it is ready or has failed, or why it did not start. */
export async function runInBackground(): Promise<Result<number, string>> {
  const [program = "", ...words] = process.argv.slice(1);
  const started = await startProgram([process.execPath, ...process.execArgv, program, ...words], {
    stdio: ["inherit", "inherit", "inherit", "pipe"],
    env: { ...process.env, [READY]: "1" },
  });
  if (!started.ok) return started;
  const child = started.value;
  for (const signal of SIGNALS) process.on(signal, () => child.kill(signal));
  return new Promise((done) => {
    child.stdio[READY_FD]?.once("data", () => done(accepted(0)));
    child.once("exit", (status, signal) => done(accepted(status ?? (signal === null ? 1 : 128))));
  });
}

/** The directory is there: leaves the terminal, and writes what is still to be said to a file. */
export function goOnAlone(log: string): void {
  const nothing = openSync("/dev/null", "r+");
  const file = openLog(log);
  writeSync(READY_FD, "ready");
  closeQuietly(READY_FD);
  dup2(nothing, 0);
  for (const fd of [1, 2]) dup2(file ?? nothing, fd);
  closeQuietly(nothing);
  if (file !== null) closeQuietly(file);
  setsid();
  process.chdir("/"); // no other file system is kept busy
}

/** Returns null if the disk refuses the log. The mount works without one. */
function openLog(log: string): number | null {
  try {
    return openSync(log, "a", 0o600);
  } catch {
    return null;
  }
}
