/**
 * Runs a mount in the background, so that it outlives the command that started it.
 *
 * The command re-executes itself with the same arguments. The child mounts the directory, using the terminal until it
 * is ready, and then detaches. The parent exits once the directory is mounted, or with the child's status if the mount
 * fails.
 */
import { openSync, writeSync } from "node:fs";
import koffi from "koffi";
import { okResult, type Result } from "../../../kernel/core/base/result.ts";
import { ownCommandLine } from "../../process/executable/runtime.ts";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import { startProgram } from "../../process/spawn.ts";

const BACKGROUND_VARIABLE = "MOUNT_READY";
const READY_FD = 3;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

const libc = koffi.load("libc.so.6");
const dup2 = libc.func("int dup2(int from, int to)");
const setsid = libc.func("int setsid()");

/** Returns true in the background child process. */
export function isBackground(): boolean {
  return process.env[BACKGROUND_VARIABLE] !== undefined;
}

/**
 * Runs the same command in a child process. Returns the exit status once the child is ready or has failed, or an error
 * message if it could not be spawned.
 */
export async function runInBackground(): Promise<Result<number, string>> {
  const started = await startProgram(ownCommandLine(), {
    argv0: process.argv0,
    stdio: ["inherit", "inherit", "inherit", "pipe"],
    env: { ...process.env, [BACKGROUND_VARIABLE]: "1" },
  });
  if (!started.ok) return started;
  const child = started.value;
  for (const signal of SIGNALS) process.on(signal, () => child.kill(signal));
  return new Promise((done) => {
    child.stdio[READY_FD]?.once("data", () => done(okResult(0)));
    child.once("exit", (status, signal) => done(okResult(status ?? (signal === null ? 1 : 128))));
  });
}

/**
 * Signals to the parent that the mount is ready, detaches from the terminal, and redirects further output to the log
 * file.
 */
export function detachFromTerminal(log: string): void {
  const devNull = openSync("/dev/null", "r+");
  const file = tryOr(null, () => openSync(log, "a", 0o600)); // The mount works without a log.
  writeSync(READY_FD, "ready");
  closeQuietly(READY_FD);
  dup2(devNull, 0);
  for (const fd of [1, 2]) dup2(file ?? devNull, fd);
  closeQuietly(devNull);
  if (file !== null) closeQuietly(file);
  setsid();
  process.chdir("/"); // Avoid keeping another file system busy.
}
