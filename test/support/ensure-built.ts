/**
 * Rebuilds `dist/` when the sources are newer, because worker threads and child processes run compiled code. A lock
 * directory keeps parallel test files from building at the same time.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const LOCK_DIRECTORY = `${ROOT}node_modules/.ciruela-build`;
const STALE_LOCK_MS = 60_000; // an older lock was left behind by a killed build

/** Directory of the compiled entry points that tests spawn. */
export const COMPILED_ADAPTERS = join(ROOT, "dist/adapters");

export async function build(): Promise<void> {
  while (!tryLock()) await new Promise((done) => setTimeout(done, 50));
  try {
    if (
      newestSourceTime(`${ROOT}kernel`) > lastBuildTime() ||
      newestSourceTime(`${ROOT}adapters`) > lastBuildTime()
    )
      execFileSync(process.execPath, ["node_modules/tsx/dist/cli.mjs", "packaging/build.ts"], { cwd: ROOT });
  } finally {
    rmdirSync(LOCK_DIRECTORY);
  }
}

function tryLock(): boolean {
  try {
    mkdirSync(LOCK_DIRECTORY);
    return true;
  } catch {
    const since = statSync(LOCK_DIRECTORY, { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Date.now() - since > STALE_LOCK_MS) rmdirSync(LOCK_DIRECTORY);
    return false;
  }
}

/** Returns the time of the last build. Every build rewrites all files, so the mtime of any one file will do. */
function lastBuildTime(): number {
  return statSync(`${ROOT}dist/adapters/disk/storage-thread.js`, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

function newestSourceTime(directory: string): number {
  const times = readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => /\.(ts|css|sh)$/.test(name))
    .map((name) => statSync(`${directory}/${name}`, { throwIfNoEntry: false })?.mtimeMs ?? 0);
  return Math.max(...times);
}
