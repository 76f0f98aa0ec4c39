/** Identifies the version and commit of this checkout, so that a failure can be cited. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { type Build, MODIFIED_SUFFIX } from "../scenarios/script/provenance.ts";

const PROJECT_ROOT = new URL("../../", import.meta.url);
const COMMIT_DIGITS = 12;
/** The code that determines a run. */
const SIMULATED_PATHS = ["kernel", "adapters", "sim"];

let build: Build | null = null;

export function currentBuild(): Build {
  const { version } = JSON.parse(readFileSync(new URL("package.json", PROJECT_ROOT), "utf8")) as Build;
  return (build ??= { version, commit: readCommit() });
}

function readCommit(): string | null {
  // A copy of the sources inside another repository must not report the commit of that repository.
  const head = existsSync(new URL(".git", PROJECT_ROOT)) ? git("rev-parse", "HEAD") : null;
  if (head === null) return null;
  const changes = git("--no-optional-locks", "diff", "--name-only", "HEAD", "--", ...SIMULATED_PATHS);
  return head.slice(0, COMMIT_DIGITS) + (changes === "" ? "" : MODIFIED_SUFFIX);
}

function git(...args: readonly string[]): string | null {
  const { status, stdout } = spawnSync("git", args, { cwd: PROJECT_ROOT, encoding: "utf8" });
  return status === 0 ? stdout.trim() : null;
}
