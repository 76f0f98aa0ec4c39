/**
 * Injects errors into a real process that loads this file with `--require`. `TEST_FAULTS` names a JSON file that holds
 * a `FaultPlan`. Calls fail only while that file exists.
 */
import { existsSync, readFileSync, readlinkSync } from "node:fs";
import { setFault } from "./fault-injection.ts";

export type FaultPlan = {
  /** Only calls on files below this path fail. */
  readonly below: string;
  readonly syscalls: readonly string[];
  readonly errno: number;
};

const file = process.env["TEST_FAULTS"] ?? "";

function pathOf(target: unknown): string {
  const path = typeof target === "number" ? `/proc/self/fd/${target}` : String(target);
  return path.startsWith("/proc/self/fd/") ? readlinkSync(path) : path;
}

setFault((syscall, target) => {
  if (!existsSync(file)) return null;
  try {
    const { below, syscalls, errno } = JSON.parse(readFileSync(file, "utf8")) as FaultPlan;
    return syscalls.includes(syscall) && pathOf(target).startsWith(below) ? errno : null;
  } catch {
    return null; // the plan is being replaced, or the descriptor is not a file
  }
});
