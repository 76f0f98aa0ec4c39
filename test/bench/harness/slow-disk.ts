/** Models a network volume: strace delays the return of each flush of a process and its threads. Concurrent flushes overlap. */
import { isProgramOnPath } from "./process-usage.ts";

const FLUSH_CALLS = "fsync,fdatasync,syncfs";

/** Returns the command prefix that delays each flush by `flushMs`. It is empty for 0. */
export function slowDiskPrefix(flushMs: number): readonly string[] {
  if (flushMs === 0) return [];
  if (!isProgramOnPath("strace")) throw new Error("the slow disk needs strace: install it, or omit this row");
  return [
    "strace",
    "-D", // The traced program stays our child, so its process ID serves for signals and measurements.
    "-f",
    "--seccomp-bpf", // No other system call stops the process.
    "-qq",
    "--output=/dev/null",
    "--signal=none",
    `--trace=${FLUSH_CALLS}`,
    `--inject=${FLUSH_CALLS}:delay_exit=${flushMs * 1_000}`,
  ];
}
