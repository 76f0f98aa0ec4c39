/**
 * Prevents a failing disk from blocking process exit.
 *
 * The exit handler of the koffi FFI library calls fsync on stderr. If that fails, as it can for a log file under a
 * quota, the handler deadlocks while it reports the error, and only SIGKILL ends the process.
 */
import { fsyncSync } from "node:fs";
import { isMainThread } from "node:worker_threads";
import type koffi from "koffi";
import { osErrorName } from "./io/os-error.ts";

const STDERR = 2;

/**
 * Makes the process skip native exit handlers if fsync on stderr fails. Otherwise the handlers must run, because one of
 * them restores the terminal.
 */
export function guardExit(libc: ReturnType<typeof koffi.load>): void {
  if (!isMainThread) return;
  process.once("exit", () => {
    try {
      fsyncSync(STDERR);
    } catch (error) {
      if (osErrorName(error) === "EINVAL") return; // Stderr is a pipe or terminal, which koffi tolerates.
      // Register `_exit` as an exit handler. The last handler registered runs first, and receives the exit status as
      // its argument.
      libc.func("int on_exit(void *handler, void *argument)")(libc.symbol("_exit"), null);
    }
  });
}
