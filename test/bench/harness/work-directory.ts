/**
 * Creates the temporary directory in which all benchmarks run, and cleans up files and processes on exit or
 * interruption.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { killProcessGroups } from "../../support/rig/child-processes.ts";
import { killChildProcesses } from "./process-usage.ts";

const EXIT_STATUS_BY_SIGNAL = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

/**
 * Creates the work directory. When this process exits or is interrupted, its children are killed and the directory is
 * deleted.
 *
 * @returns null if no directory can be created in `parent`
 */
export function createWorkDirectory(parent: string): string | null {
  let directory: string;
  try {
    directory = mkdtempSync(join(parent, "ciruela-bench-"));
  } catch {
    return null;
  }
  process.once("exit", () => cleanUp(directory));
  for (const [signal, status] of Object.entries(EXIT_STATUS_BY_SIGNAL))
    process.on(signal, () => process.exit(status));
  return directory;
}

function cleanUp(directory: string): void {
  killChildProcesses();
  killProcessGroups();
  // Retry `rm`, because a killed process may still complete a system call that creates a file. Run it under `setsid`,
  // so that a second Ctrl-C does not interrupt it.
  const remove = 'for each in 1 2 3 4 5; do rm -rf "$1" && break; sleep 1; done';
  spawnSync("setsid", ["-w", "sh", "-c", remove, "sh", directory], { stdio: "ignore" });
}
