/** Threads and processes run what is compiled: brings `dist/` up to date once for all test files that ask. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const LOCK = `${ROOT}node_modules/.ciruela-build`;
const LOCK_MS_MAX = 60_000; // a builder that was killed leaves its lock

/** Where the programs are that tests start by the dozen. */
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

/** All files are written each time, so that any one of them tells when that was. */
function built(): number {
  return statSync(`${ROOT}dist/adapters/disk/storage-thread.js`, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

function newest(folder: string): number {
  const times = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((name) => /\.(ts|css)$/.test(name))
    .map((name) => statSync(`${folder}/${name}`, { throwIfNoEntry: false })?.mtimeMs ?? 0);
  return Math.max(...times);
}
