/**
 * Tests what the client reads from real Git repositories.
 *
 * @module-tag full
 */
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { compareCommits, readGitMetadata } from "../../../../../adapters/client/project/git-metadata.ts";
import { COMMIT_DATE as DATE, commit, git } from "../../../../support/git-repository.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-git-"));
afterAll(() => rmSync(base, { recursive: true }));
afterEach(() => vi.unstubAllEnvs());

function createRepository(...subjects: string[]): readonly [string, ...string[]] {
  const directory = mkdtempSync(join(base, "r"));
  git(directory, "init", "-q");
  return [directory, ...subjects.map((subject) => commit(directory, subject))];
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

/** Makes `git status` run programs in the repository, and returns the file that they would create. */
function configurePrograms(directory: string): string {
  const trace = `${directory}.trace`;
  writeFileSync(join(directory, ".gitattributes"), "file filter=own\n");
  writeFileSync(join(directory, "file"), "one");
  commit(directory);
  git(directory, "config", "filter.own.clean", `touch ${trace}; cat`);
  git(directory, "config", "filter.own.required", "true");
  git(directory, "config", "core.fsmonitor", `touch ${trace}; false`);
  utimesSync(join(directory, "file"), 1, 1);
  return trace;
}

test("runs no filter or monitor of the repository", async () => {
  const [directory] = createRepository();
  const trace = configurePrograms(directory);
  expect(await readGitMetadata(directory)).toMatchObject({ value: { dirty: "false" } });
  expect(existsSync(trace)).toBe(false);
  git(directory, "status");
  expect(existsSync(trace)).toBe(true);
});

test("notices a change in a submodule without running its filter", async () => {
  const [[directory], [library]] = [createRepository(), createRepository("one")];
  git(directory, "submodule", "add", library, "library");
  const trace = configurePrograms(join(directory, "library"));
  git(directory, "-c", "core.fsmonitor=false", "-c", "filter.own.clean=cat", "commit", "-qam", "add");
  rmSync(trace, { force: true });
  utimesSync(join(directory, "library/file"), 2, 2);
  expect(await readGitMetadata(directory)).toMatchObject({ value: { dirty: "false" } });
  writeFileSync(join(directory, "library/file"), "two");
  expect(await readGitMetadata(directory)).toMatchObject({ value: { dirty: "true" } });
  expect(existsSync(trace)).toBe(false);
});

test("does not take a repository among the files of a clone for the project's own", async () => {
  const [[directory], [inner]] = [createRepository(), createRepository("inner")];
  git(inner, "config", "core.worktree", ".");
  cpSync(join(inner, ".git"), join(directory, "project"), { recursive: true });
  const head = commit(directory);
  expect(await readGitMetadata(join(directory, "project"))).toMatchObject({ value: { commit: head } });
});

test("reads a project in a subdirectory from a Git hook, and a checkout that only GIT_DIR identifies", async () => {
  const [directory, head] = createRepository("one");
  mkdirSync(join(directory, "project"));
  vi.stubEnv("GIT_DIR", ".git");
  expect(await readGitMetadata(join(directory, "project"))).toMatchObject({ value: { commit: head } });
  vi.stubEnv("GIT_DIR", join(directory, ".git"));
  expect(await readGitMetadata(mkdtempSync(join(base, "c")))).toMatchObject({ value: { commit: head } });
});
