/** The one folder in which everything is measured, and its end: nothing stays behind, whatever ends the run. */
import { spawnSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { killAll } from "../rig/process.ts";
import { endAll } from "./process.ts";

const STATUS_OF = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;

/**
 * Makes a folder that is removed, with all processes, when this process ends or is told to.
 *
 * @returns null when no folder can be made in the parent
 */
export function openWorkplace(parent: string): string | null {
  let folder: string;
  try {
    folder = mkdtempSync(join(parent, "ciruela-bench-"));
  } catch {
    return null;
  }
  process.once("exit", () => close(folder));
  for (const [signal, status] of Object.entries(STATUS_OF)) process.on(signal, () => process.exit(status));
  return folder;
}

function close(folder: string): void {
  endAll();
  killAll();
  // A killed process may still finish a system call that makes a file: then `rm` is repeated.
  // It has a session of its own, so that a second Ctrl-C does not end it.
  const remove = 'for each in 1 2 3 4 5; do rm -rf "$1" && break; sleep 1; done';
  spawnSync("setsid", ["-w", "sh", "-c", remove, "sh", folder], { stdio: "ignore" });
}
