/** Tests what the client reads from real Git repositories. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { compareCommits, readGitMetadata } from "../../../../../adapters/client/project/git-metadata.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-git-"));
afterAll(() => rmSync(base, { recursive: true }));
afterEach(() => vi.unstubAllEnvs());

const DATE = "2025-01-02T03:04:05Z";
const git = (cwd: string, ...words: string[]): string =>
  execFileSync("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", ...words], {
    cwd,
    encoding: "utf8",
    env: { ...process.env, GIT_COMMITTER_DATE: DATE },
  }).trim();

function createRepository(...subjects: string[]): readonly [string, ...string[]] {
  const directory = mkdtempSync(join(base, "r"));
  git(directory, "init", "-q");
  return [directory, ...subjects.map((subject) => commit(directory, subject))];
}

function commit(directory: string, subject: string): string {
  git(directory, "commit", "-q", "--allow-empty", "-m", subject);
  return git(directory, "rev-parse", "HEAD");
}

test("reads the commit with its date, and explains why a repository yields none", async () => {
  const [[directory, head], [empty]] = [createRepository("one"), createRepository()];
  expect(await readGitMetadata(directory)).toEqual({
    ok: true,
    value: { commit: head, dirty: "false", git_time: DATE },
  });
  expect(await readGitMetadata(empty)).toMatchObject({ detail: "the repository has no commit yet" });
  vi.stubEnv("GIT_CONFIG_GLOBAL", join(base, "none"));
  vi.stubEnv("GIT_CONFIG_NOSYSTEM", "1");
  vi.stubEnv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1");
  expect(await readGitMetadata(directory)).toMatchObject({
    detail: expect.stringContaining("safe.directory"),
  });
  vi.stubEnv("PATH", base);
  expect(await readGitMetadata(directory)).toMatchObject({ detail: "`git` is not in PATH" });
});

test("reports no problem outside a repository, with or without Git", async () => {
  expect(await readGitMetadata(base)).toEqual({ ok: true, value: {} });
  vi.stubEnv("PATH", base);
  expect(await readGitMetadata(base)).toEqual({ ok: true, value: {} });
});

test("relates a commit to its ancestor, descendant and sibling, but not in a shallow clone", async () => {
  const [directory, one = "", two = ""] = createRepository("one", "two");
  git(directory, "checkout", "-q", "-b", "fix", one);
  const fix = commit(directory, "fix");
  const time = Date.parse(DATE);
  expect(await compareCommits(directory, two, one)).toEqual({ relation: "descendant", time, subject: "two" });
  expect(await compareCommits(directory, one, two)).toMatchObject({ relation: "ancestor" });
  expect(await compareCommits(directory, two, fix)).toMatchObject({ relation: "unrelated" });
  git(base, "clone", "-q", "--depth=1", pathToFileURL(directory).href, "shallow");
  expect(await compareCommits(join(base, "shallow"), two, fix)).toBeNull();
});
