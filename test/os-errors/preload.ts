/**
 * Injects errors into a real program that loads this file with `--require`. `TEST_FAULTS` names a JSON file with a `FaultPlan`; calls
 * fail only while that file exists.
 */
import { existsSync, readFileSync, readlinkSync } from "node:fs";
import { ERRNOS, setFault } from "./inject.ts";

export type FaultPlan = {
  /** Only calls on files below this path fail. */
  readonly below: string;
  /** By default all calls fail. */
  readonly syscalls?: readonly string[];
  /** By default each failure has the next error number. */
  readonly errno?: number;
  /** Only one in so many calls fails. */
  readonly period?: number;
};

const file = process.env["TEST_FAULTS"] ?? "";
let count = 0;

function pathOf(target: unknown): string {
  const path = typeof target === "number" ? `/proc/self/fd/${target}` : String(target);
  return path.startsWith("/proc/self/fd/") ? readlinkSync(path) : path;
}

setFault((syscall, target) => {
  if (!existsSync(file)) return null;
  try {
    const {
      below,
      syscalls = [syscall],
      errno,
      period = 1,
    } = JSON.parse(readFileSync(file, "utf8")) as FaultPlan;
    if (!syscalls.includes(syscall) || !pathOf(target).startsWith(below) || ++count % period !== 0)
      return null;
    return errno ?? ERRNOS[(count / period) % ERRNOS.length] ?? null;
  } catch {
    return null; // the plan is being replaced, or the descriptor is not that of a file
  }
});
