/** Reads the Git commit of a project, for the record of a deployment. */
import { execFile } from "node:child_process";

const GIT_TIMEOUT_MS = 20_000;
/** The header comes first, and one line after it shows that the tree is dirty, so the rest may be cut off. */
const OUTPUT_BYTES_MAX = 64 * 1024;

/** Returns the metadata `commit` and `dirty`, or nothing if the directory is not in a repository with a commit, or Git is missing. */
export function readGitMetadata(directory: string): Promise<Readonly<Record<string, string>>> {
  // A cloned project must not make Git run a program of its own, neither a monitor nor, on Windows, a `git.exe`.
  const args = [
    "-C",
    directory,
    "-c",
    "core.fsmonitor=false",
    "--no-optional-locks",
    "status",
    "--porcelain=v2",
    "--branch",
    "--no-ahead-behind",
    "--untracked-files=normal",
  ];
  const env = { ...process.env, NoDefaultCurrentDirectoryInExePath: "1" };
  return new Promise((done) => {
    execFile(
      "git",
      args,
      { env, timeout: GIT_TIMEOUT_MS, maxBuffer: OUTPUT_BYTES_MAX, windowsHide: true },
      (_, output) => {
        const commit = /^# branch\.oid ([0-9a-f]{40,64})$/m.exec(output)?.[1];
        done(commit === undefined ? {} : { commit, dirty: String(/^[^#\n]/m.test(output)) });
      },
    );
  });
}
