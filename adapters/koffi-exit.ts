/**
 * Keeps a failing disk from blocking the end of the process. The exit handler of koffi's native library calls fsync on stderr. If that
 * fails, as it can for a log file under a quota, the handler deadlocks while it reports the error, and only SIGKILL ends the process.
 */
import { fsyncSync } from "node:fs";
import { isMainThread } from "node:worker_threads";
import type koffi from "koffi";
import { osErrorName } from "./os-error.ts";

const STDERR = 2;

/** Skips the native exit handlers if stderr cannot be synced. They run otherwise, because one of them restores the terminal. */
export function guardExit(libc: ReturnType<typeof koffi.load>): void {
  if (!isMainThread) return;
  process.once("exit", () => {
    try {
      fsyncSync(STDERR);
    } catch (error) {
      if (osErrorName(error) === "EINVAL") return; // a pipe or a terminal, which koffi accepts
      // The handler that is registered last runs first, and gets the exit status as its argument.
      libc.func("int on_exit(void *handler, void *argument)")(libc.symbol("_exit"), null);
    }
  });
}
