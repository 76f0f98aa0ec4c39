/** Identifies the version and commit of this checkout, so that a failure can be cited. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Build, MODIFIED_SUFFIX } from "../scenarios/script/provenance.ts";

export const PROJECT_DIR = fileURLToPath(new URL("../../", import.meta.url));
const COMMIT_DIGITS = 12;
/** The code that determines a run. */
const SIMULATED_PATHS = ["kernel", "adapters", "sim"];

let build: Build | null = null;

export function currentBuild(): Build {
  const { version } = JSON.parse(readFileSync(join(PROJECT_DIR, "package.json"), "utf8")) as Build;
  return (build ??= { version, commit: readCommit() });
}

function readCommit(): string | null {
  const head = runGit(PROJECT_DIR, ["rev-parse", "HEAD"]);
  if (head === null) return null;
  const changes = runGit(PROJECT_DIR, ["diff", "--name-only", "HEAD", "--", ...SIMULATED_PATHS]);
  return head.slice(0, COMMIT_DIGITS) + (changes === "" ? "" : MODIFIED_SUFFIX);
}

/** Returns the output of a Git command that only reads, or null if it fails. */
export function runGit(directory: string, args: readonly string[]): string | null {
  // A copy of the sources inside another repository must not report the commits of that repository.
  if (!existsSync(join(directory, ".git"))) return null;
  const { status, stdout } = spawnSync("git", ["--no-optional-locks", ...args], {
    cwd: directory,
    encoding: "utf8",
    maxBuffer: Infinity,
  });
  return status === 0 ? stdout.trim() : null;
}
