/** Reads the Git commit of a project, for the record of a deployment, and compares it with a deployed one. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { CommitFacts } from "../../../kernel/client/deployment/request.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { COMMIT_TIME_KEY } from "../../../kernel/core/model/record.ts";

const STATUS_TIMEOUT_MS = 20_000;
/** A comparison decides only a warning, and the commit's date is the fallback. */
const COMPARISON_TIMEOUT_MS = 3_000;
/** The header comes first, and one line after it shows that the tree is dirty, so the rest may be cut off. */
const OUTPUT_BYTES_MAX = 64 * 1024;

/** `failure` explains an unsuccessful run. */
type GitResult = { readonly output: string; readonly failure: string | null };

/** Returns the metadata of the current commit, or none outside a repository. An error says why a repository has yielded none. */
export async function readGitMetadata(
  directory: string,
): Promise<Result<Readonly<Record<string, string>>, "git">> {
  const args = ["status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=normal"];
  const [{ output, failure }, head] = await Promise.all([
    runGit(directory, args, STATUS_TIMEOUT_MS),
    readCommit(directory, "HEAD", STATUS_TIMEOUT_MS),
  ]);
  const commit = /^# branch\.oid ([0-9a-f]{40,64})$/m.exec(output)?.[1];
  if (commit === undefined)
    return isInRepository(directory)
      ? errorResult("git", failure ?? "the repository has no commit yet")
      : okResult({});
  const time = head?.name === commit && {
    [COMMIT_TIME_KEY]: new Date(head.time).toISOString().replace(".000", ""),
  };
  return okResult({ commit, dirty: String(/^[^#\n]/m.test(output)), ...time });
}

/** Describes the commit `live` in relation to `own`. Returns null if the repository does not have it. */
export async function compareCommits(
  directory: string,
  live: string,
  own: string,
): Promise<CommitFacts | null> {
  const [commit, { output }] = await Promise.all([
    readCommit(directory, live, COMPARISON_TIMEOUT_MS),
    runGit(directory, ["merge-base", live, own], COMPARISON_TIMEOUT_MS),
  ]);
  if (commit === null) return null;
  const [{ name, time, subject }, base] = [commit, output.trim()];
  return { relation: base === name ? "ancestor" : base === own ? "descendant" : "unrelated", time, subject };
}

async function readCommit(
  directory: string,
  revision: string,
  timeoutMs: number,
): Promise<(Omit<CommitFacts, "relation"> & { readonly name: string }) | null> {
  const args = ["rev-list", "--max-count=1", "--format=%ct %s", revision, "--"];
  const { output } = await runGit(directory, args, timeoutMs);
  const [, name, seconds, subject = ""] = /^commit (\w+)\n(\d{1,11}) (.*)/.exec(output) ?? [];
  return name === undefined ? null : { name, time: Number(seconds) * 1_000, subject };
}

function isInRepository(directory: string): boolean {
  const parent = dirname(directory);
  return existsSync(join(directory, ".git")) || (parent !== directory && isInRepository(parent));
}

function runGit(directory: string, args: readonly string[], timeout: number): Promise<GitResult> {
  // A cloned project must not make Git run a program of its own, neither a monitor nor, on Windows, a `git.exe`.
  const words = ["-C", directory, "-c", "core.fsmonitor=false", "--no-optional-locks", ...args];
  // A partial clone would fetch an unknown commit from its remote.
  const offline = args[0] !== "status" && { GIT_NO_LAZY_FETCH: "1", GIT_ALLOW_PROTOCOL: "" };
  const env = { ...process.env, NoDefaultCurrentDirectoryInExePath: "1", ...offline };
  return new Promise((done) => {
    const options = { env, timeout, maxBuffer: OUTPUT_BYTES_MAX, windowsHide: true };
    execFile("git", words, options, (error, output, errors) =>
      done({ output, failure: error && describeFailure(error, errors) }),
    );
  });
}

function describeFailure(
  { code, killed }: { readonly code?: unknown; readonly killed?: boolean },
  errors: string,
): string {
  if (code === "ENOENT") return "`git` is not in PATH";
  if (killed === true) return "`git status` took too long";
  if (errors.includes("safe.directory"))
    return "Git distrusts the repository, because another user owns it and `safe.directory` does not list it";
  return `\`git status\` failed (${errors.trim().split("\n", 1)[0] || String(code)})`;
}
