/** Lets the programs detect the single executable, and start threads and processes in it, where they have no script files. */
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";

const LAUNCHER_KEY = "ciruela.launcher";

/** Marks this thread, and every thread that it starts, as part of the single executable. */
export function setLauncherSource(source: string): void {
  setEnvironmentData(LAUNCHER_KEY, source);
}

/** Returns the script that a worker evaluates to become a storage thread, or null outside the single executable. */
export function launcherSource(): string | null {
  const source: unknown = getEnvironmentData(LAUNCHER_KEY);
  return typeof source === "string" ? source : null;
}

export function isSingleExecutable(): boolean {
  return launcherSource() !== null;
}

/** Returns the command that started this process. Spawn it with the same `argv0`, which selects client or server. */
export function ownCommandLine(): readonly string[] {
  return isSingleExecutable()
    ? [process.execPath, ...process.argv.slice(2)]
    : [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
}
