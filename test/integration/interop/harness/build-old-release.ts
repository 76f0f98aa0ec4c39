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

const FIRST_RELEASE_COMMIT = "635d971e40bca6bb590c5f83e07fe732714106cd";
/** The commits that count as released, oldest first. */
export const RELEASES = [
  FIRST_RELEASE_COMMIT,
  "f5469f161d7c914e53be383f436fee202844970f",
  "4c84d8d2a2362cf01d0ee35d7aa6e7b73efa3860",
  "7ecd7d24fc5d04f7c8ad055b7e6ba5e21d655bd9",
  "e0cc90e8948f960756960e71c7a5aceeab70100c",
  "5b655ecd24f470e8d9b367334c53522d832fee1f",
  "41827fe6aa2f53772d5eb48ef2638112f9e85e62",
  "0b7c94e638756a0a1ca7dd91daa8ae5cd4008b78",
  "6409798e81f6b166de7d0adf2227d399eaf14592",
  "06d159f12aabef987d71926340125fe882f729e0",
];
const CHECKOUT = fileURLToPath(new URL("../../../../", import.meta.url));
const run = promisify(execFile);

/** The result of a build: the directory that contains the executables, or the reason why it is unavailable. */
export type ReleaseBuild =
  { readonly ok: true; readonly programs: string } | { readonly ok: false; readonly why: string };

let firstReleaseBuild: Promise<ReleaseBuild> | undefined;

/** Builds the first release once, however many rows need it. */
export function firstRelease(): Promise<ReleaseBuild> {
  firstReleaseBuild ??= buildRelease(FIRST_RELEASE_COMMIT);
  return firstReleaseBuild;
}

let lastReleaseBuild: Promise<ReleaseBuild> | undefined;

export function lastRelease(): Promise<ReleaseBuild> {
  lastReleaseBuild ??= buildRelease(RELEASES.at(-1) ?? FIRST_RELEASE_COMMIT);
  return lastReleaseBuild;
}

/** Builds the release at any commit, or returns its cached build. */
export function buildRelease(commit: string): Promise<ReleaseBuild> {
  return buildCommit(commit, CHECKOUT, defaultCacheDirectory());
}

/**
 * Builds a commit of `checkout` unless it is already cached.
 * @param cacheDirectory cache directory, with one subdirectory per commit
 */
export async function buildCommit(
  commit: string,
  checkout: string,
  cacheDirectory: string,
): Promise<ReleaseBuild> {
  const cached = join(cacheDirectory, commit);
  const programs = join(cached, "dist/adapters");
  if (existsSync(programs)) return { ok: true, programs };
  try {
    await run("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: checkout });
  } catch {
    return {
      ok: false,
      why: `the release is built from commit ${commit}, which this checkout does not have: clone the whole history`,
    };
  }
  mkdirSync(cacheDirectory, { recursive: true });
  const buildDirectory = mkdtempSync(`${cached}.`);
  try {
    const archive = join(buildDirectory, "source.tar");
    await run("git", ["archive", "--output", archive, commit], { cwd: checkout });
    await run("tar", ["-xf", archive, "-C", buildDirectory]);
    rmSync(archive);
    await run("npm", ["ci", "--ignore-scripts"], { cwd: buildDirectory });
    const script = existsSync(join(buildDirectory, "esbuild.config.ts"))
      ? "esbuild.config.ts"
      : "packaging/build.ts";
    await run(process.execPath, ["node_modules/tsx/dist/cli.mjs", script], { cwd: buildDirectory });
    await run("npm", ["prune", "--omit=dev", "--ignore-scripts"], { cwd: buildDirectory });
    if (!existsSync(programs)) renameSync(buildDirectory, cached);
    return { ok: true, programs };
  } catch (error) {
    return {
      ok: false,
      why: `the release at ${commit} cannot be built: ${String(error).trim().slice(0, 600)}`,
    };
  } finally {
    rmSync(buildDirectory, { recursive: true, force: true });
  }
}

function defaultCacheDirectory(): string {
  const xdgCacheHome = process.env["XDG_CACHE_HOME"] ?? "";
  return join(isAbsolute(xdgCacheHome) ? xdgCacheHome : join(homedir(), ".cache"), "ciruela-releases");
}
