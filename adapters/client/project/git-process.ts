/**
 * Runs Git for reading, so that it starts no program that the project chooses.
 *
 * A cloned project can contain a bare repository with its own configuration, which Git would discover from inside it. It
 * cannot contain `.git`, so Git always starts in the directory that has that entry. Callers use only commands that run
 * no hook, pager, diff driver or signature check. `git status` also needs its filters disabled.
 */
import { execFile } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { tryOr } from "../../process/io/os-error.ts";

export type GitOptions = {
  readonly timeoutMs: number;
  readonly outputBytesMax: number;
  readonly input?: string;
  /** `KEY=VALUE` for each setting to override. */
  readonly settings?: readonly string[];
};

/** `failure` explains an unsuccessful run. Status 1 without a message means "no match", and is a success. */
export type GitResult = { readonly output: Buffer; readonly failure: string | null };

/** Git sets these for its hooks, partly relative to their working directory. */
const REPOSITORY_VARIABLE = /^GIT_(?:DIR|WORK_TREE|COMMON_DIR|INDEX_FILE|\w+_PATHSPECS)$/;

export const realPathOf = (path: string): string => tryOr(resolve(path), () => realpathSync.native(path));

/** Returns the real path of the working tree that contains the directory. */
export function findWorkTree(directory: string): string | null {
  for (let path = realPathOf(directory); ; path = dirname(path)) {
    if (existsSync(join(path, ".git"))) return path;
    if (path === dirname(path)) return null;
  }
}

/** Runs Git at the top of the working tree. Outside of one, only `GIT_DIR` can name a repository. */
export function runGit(directory: string, args: readonly string[], options: GitOptions): Promise<GitResult> {
  const top = findWorkTree(directory);
  if (top === null && !process.env["GIT_DIR"])
    return Promise.resolve({ output: Buffer.alloc(0), failure: "not in a Git repository" });
  const settings = ["core.fsmonitor=false", ...(options.settings ?? [])].flatMap((each) => ["-c", each]);
  const inherited = Object.entries(process.env).filter(
    ([name]) => top === null || !REPOSITORY_VARIABLE.test(name),
  );
  return new Promise((done) => {
    const git = execFile(
      "git",
      ["-C", top ?? resolve(directory), ...settings, "--no-optional-locks", ...args],
      {
        // Windows searches the working directory for `git.exe`.
        cwd: process.platform === "win32" ? dirname(process.execPath) : "/",
        // A partial clone would fetch a missing object, with the program that its remote names.
        env: { ...Object.fromEntries(inherited), GIT_NO_LAZY_FETCH: "1", GIT_ALLOW_PROTOCOL: "" },
        encoding: "buffer",
        timeout: options.timeoutMs,
        maxBuffer: options.outputBytesMax,
        windowsHide: true,
      },
      (error, output, errors) =>
        done({ output, failure: error && describeFailure(`\`git ${args[0]}\``, error, errors.toString()) }),
    );
    git.stdin?.on("error", () => {}).end(options.input); // The exit status reports the failure.
  });
}

function describeFailure(
  command: string,
  { code, killed }: { readonly code?: unknown; readonly killed?: boolean },
  errors: string,
): string | null {
  if (code === "ENOENT") return "`git` is not in PATH";
  if (killed === true) return `${command} took too long`;
  if (errors.includes("safe.directory"))
    return "Git distrusts the repository, because another user owns it and `safe.directory` does not list it";
  if (code === 1 && !/^(?:fatal|error):/m.test(errors)) return null;
  return `${command} failed (${errors.trim().split("\n", 1)[0] || String(code)})`;
}
