/**
 * Rebuilds `dist/` when the sources are newer, because worker threads and child processes run compiled code. A lock
 * directory keeps parallel test files from building at the same time.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const LOCK = `${ROOT}node_modules/.ciruela-build`;
const LOCK_MS_MAX = 60_000; // an older lock was left behind by a killed build

/** Directory of the compiled entry points that tests spawn. */
export const PROGRAMS = join(ROOT, "dist/adapters");

export async function build(): Promise<void> {
  while (!locked()) await new Promise((done) => setTimeout(done, 50));
  try {
    if (newest(`${ROOT}kernel`) > built() || newest(`${ROOT}adapters`) > built())
      execFileSync(process.execPath, ["node_modules/tsx/dist/cli.mjs", "packaging/build.ts"], { cwd: ROOT });
  } finally {
    rmdirSync(LOCK);
  }
}

function locked(): boolean {
  try {
    mkdirSync(LOCK);
    return true;
  } catch {
    const since = statSync(LOCK, { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Date.now() - since > LOCK_MS_MAX) rmdirSync(LOCK);
    return false;
  }
}

/** Returns the time of the last build. Every build rewrites all files, so the mtime of any one file will do. */
function built(): number {
  return statSync(`${ROOT}dist/adapters/disk/storage-thread.js`, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

function newest(folder: string): number {
  const times = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((name) => /\.(ts|css)$/.test(name))
    .map((name) => statSync(`${folder}/${name}`, { throwIfNoEntry: false })?.mtimeMs ?? 0);
  return Math.max(...times);
}
