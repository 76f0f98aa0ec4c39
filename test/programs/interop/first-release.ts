/**
 * Builds an earlier release from the repository's history. The first release represents all older servers and clients.
 *
 * Builds are cached outside the checkout, so that later runs reuse them.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import { isAbsolute, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const COMMIT = "635d971e40bca6bb590c5f83e07fe732714106cd";
const CHECKOUT = fileURLToPath(new URL("../../../", import.meta.url));
const run = promisify(execFile);

/** The result of a build: the directory that contains the executables, or the reason why it is unavailable. */
export type FirstRelease =
  | { readonly ok: true; readonly programs: string }
  | { readonly ok: false; readonly why: string };

let made: Promise<FirstRelease> | undefined;

/** Builds the first release once, however many rows need it. */
export function firstRelease(): Promise<FirstRelease> {
  made ??= release(COMMIT);
  return made;
}

/** Builds the release at any commit, or returns its cached build. */
export function release(commit: string): Promise<FirstRelease> {
  return make(commit, CHECKOUT, shelf());
}

/**
 * Builds a commit of `checkout` unless it is already cached.
 * @param shelf cache directory, with one subdirectory per commit
 */
export async function make(commit: string, checkout: string, shelf: string): Promise<FirstRelease> {
  const kept = join(shelf, commit);
  const programs = join(kept, "dist/adapters");
  if (existsSync(programs)) return { ok: true, programs };
  try {
    await run("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: checkout });
  } catch {
    return {
      ok: false,
      why: `the first release is built from commit ${commit}, which this checkout does not have: clone the whole history`,
    };
  }
  mkdirSync(shelf, { recursive: true });
  const folder = mkdtempSync(`${kept}.`);
  try {
    const archive = join(folder, "source.tar");
    await run("git", ["archive", "--output", archive, commit], { cwd: checkout });
    await run("tar", ["-xf", archive, "-C", folder]);
    rmSync(archive);
    await run("npm", ["ci", "--ignore-scripts"], { cwd: folder });
    const script = existsSync(join(folder, "esbuild.config.ts")) ? "esbuild.config.ts" : "packaging/build.ts";
    await run(process.execPath, ["node_modules/tsx/dist/cli.mjs", script], { cwd: folder });
    await run("npm", ["prune", "--omit=dev", "--ignore-scripts"], { cwd: folder });
    if (!existsSync(programs)) renameSync(folder, kept);
    return { ok: true, programs };
  } catch (error) {
    return { ok: false, why: `the first release cannot be built: ${String(error).trim().slice(0, 600)}` };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function shelf(): string {
  const named = process.env["XDG_CACHE_HOME"] ?? "";
  return join(isAbsolute(named) ? named : join(homedir(), ".cache"), "ciruela-releases");
}
