/** Runs the real Git with a fixed identity and date. */
import { execFileSync } from "node:child_process";

export const COMMIT_DATE = "2025-01-02T03:04:05Z";

export function git(cwd: string, ...words: string[]): string {
  const settings = ["user.name=t", "user.email=t@example.org", "protocol.file.allow=always"];
  return execFileSync("git", [...settings.flatMap((each) => ["-c", each]), ...words], {
    cwd,
    encoding: "utf8",
    stdio: "pipe",
    env: { ...process.env, GIT_COMMITTER_DATE: COMMIT_DATE },
  }).trim();
}

/** Commits every change, and returns the commit's ID. */
export function commit(directory: string, subject = "edit"): string {
  git(directory, "add", "--all");
  git(directory, "commit", "-q", "--allow-empty", "-m", subject);
  return git(directory, "rev-parse", "HEAD");
}
