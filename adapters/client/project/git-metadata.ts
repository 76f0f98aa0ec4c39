/** Reads the Git commit of a project, for the record of a deployment, and compares it with a deployed one. */
import { join, sep } from "node:path";
import type { CommitFacts } from "../../../kernel/client/deployment/request.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { COMMIT_TIME_KEY } from "../../../kernel/core/model/record.ts";
import { findWorkTree, realPathOf, runGit } from "./git-process.ts";

const STATUS_TIMEOUT_MS = 20_000;
/** A comparison decides only a warning, and the commit's date is the fallback. */
const COMPARISON_TIMEOUT_MS = 3_000;
/** The header comes first, and one line after it shows that the tree is dirty, so the rest may be cut off. */
const OUTPUT_BYTES_MAX = 64 * 1024;

/** The filters that `git lfs install --local` and `git-crypt unlock` write. */
const KNOWN_FILTER =
  /^(?:git-lfs (?:filter-process(?: --skip)?|clean -- %f)|"?(?:\/usr(?:\/local)?\/bin\/)?git-crypt"? clean(?: --key-name="?[\w-]+"?)?)$/;
/** `setup` writes to the cluster directories, also in CI, and they are never deployed. */
const DEPLOYABLE_FILES = [":(exclude,glob)**/ciruela-clusters/**"];

type GitText = { readonly output: string; readonly failure: string | null };

/** Returns the metadata of the current commit, or none outside a repository. An error says why a repository has yielded none. */
export async function readGitMetadata(
  directory: string,
): Promise<Result<Readonly<Record<string, string>>, "git">> {
  const [{ output, failure }, head] = await Promise.all([
    readStatus(directory, DEPLOYABLE_FILES),
    readCommit(directory, "HEAD", STATUS_TIMEOUT_MS),
  ]);
  const commit = /^# branch\.oid ([0-9a-f]{40,64})$/m.exec(output)?.[1];
  if (commit === undefined)
    return findWorkTree(directory) !== null
      ? errorResult("git", failure ?? "the repository has no commit yet")
      : okResult({});
  const time = head?.name === commit && {
    [COMMIT_TIME_KEY]: new Date(head.time).toISOString().replace(".000", ""),
  };
  return okResult({ commit, dirty: String(/^[^#\n]/m.test(output)), ...time });
}

/** Returns true if Git reports no change to the paths, which are relative to the top of the work tree. */
export async function isUnchanged(directory: string, pathspecs: readonly string[]): Promise<boolean> {
  const { output, failure } = await readStatus(directory, pathspecs);
  return failure === null && !/^[^#\n]/m.test(output);
}

/** Describes the commit `live` in relation to `own`. Returns null if the repository does not have it. */
export async function compareCommits(
  directory: string,
  live: string,
  own: string,
): Promise<CommitFacts | null> {
  const [commit, { output }] = await Promise.all([
    readCommit(directory, live, COMPARISON_TIMEOUT_MS),
    readOutput(directory, ["merge-base", live, own], COMPARISON_TIMEOUT_MS),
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
  const { output } = await readOutput(directory, args, timeoutMs);
  const [, name, seconds, subject = ""] = /^commit (\w+)\n(\d{1,11}) (.*)/.exec(output) ?? [];
  return name === undefined ? null : { name, time: Number(seconds) * 1_000, subject };
}

/**
 * `git status` runs the clean filter of each file whose time has changed, also in submodules. So this disables the filters
 * that the repository defines, and visits the submodules itself. Their changes follow the header as further lines.
 */
async function readStatus(directory: string, pathspecs: readonly string[]): Promise<GitText> {
  const top = findWorkTree(directory) ?? realPathOf(directory);
  const list = (...args: string[]) => readOutput(top, ["config", "--null", ...args], STATUS_TIMEOUT_MS);
  const [filters, modules] = await Promise.all([
    list("--show-scope", "--get-regexp", String.raw`^filter\..*\.(clean|process)$`),
    list("--file=.gitmodules", "--get-regexp", String.raw`^submodule\..*\.path$`),
  ]);
  const own = [...filters.output.matchAll(/(?:local|worktree)\0(filter\..*)\.\w+\n([^\0]*)/g)];
  const names = own.flatMap(([, name = "", command = ""]) => (KNOWN_FILTER.test(command) ? [] : name));
  if (names.some((name) => name.includes("=")))
    return { output: "", failure: "the repository has a filter that cannot be disabled" };
  const settings = names.flatMap((name) => ["clean", "process", "required"].map((key) => `${name}.${key}=`));
  const submodules = Array.from(modules.output.matchAll(/\n([^\0]*)/g), ([, path = ""]) =>
    realPathOf(join(top, path)),
  ).filter((path) => path.startsWith(top + sep) && findWorkTree(path) === path);
  const args = [
    "--porcelain=v2",
    "--branch",
    "--no-ahead-behind",
    "--no-renames",
    "--untracked-files=normal",
  ];
  const status = await readOutput(
    top,
    ["status", ...args, "--ignore-submodules=dirty", "--", ...pathspecs],
    STATUS_TIMEOUT_MS,
    settings,
  );
  let { output } = status;
  for (const path of submodules) output += (await readStatus(path, pathspecs)).output.replace(/^#.*\n/gm, "");
  return { ...status, output };
}

async function readOutput(
  directory: string,
  args: readonly string[],
  timeoutMs: number,
  settings: readonly string[] = [],
): Promise<GitText> {
  const options = { timeoutMs, outputBytesMax: OUTPUT_BYTES_MAX, settings };
  const { output, failure } = await runGit(directory, args, options);
  return { output: output.toString(), failure };
}
