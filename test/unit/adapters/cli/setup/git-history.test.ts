/**
 * Tests the cluster directory in real Git repositories: its history, its ignore rules and its merge conflicts.
 *
 * @module-tag full
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { EMPTY_BASELINE } from "../../../../../kernel/client/setup/files/applied-state.ts";
import { withOwnServers } from "../../../../../kernel/client/setup/git-history.ts";
import {
  findSiblingDirectories,
  readClusterDirectory,
  saveClusterDirectory,
  writeIgnoreRules,
} from "../../../../../adapters/cli/setup/directory/cluster-directory.ts";
import { findIgnored, readHistory } from "../../../../../adapters/cli/setup/directory/read-history.ts";
import { commit, git } from "../../../../support/git-repository.ts";

// As a pattern, this path would not match itself.
const DIRECTORY = ":web [1]/ciruela-clusters/production";
let base;
let top;

const fingerprintOf = (letter) => `SHA256:${letter.repeat(42)}A`;
const clusterFile = (letters, servers = "web1") =>
  `fingerprint: ${letters.split("").map(fingerprintOf).join(" ")}\nservers: {${servers}: {}}\n`;
const digestOf = (digit) => String(digit).repeat(64);
const applied = (digits, grants = []) =>
  `${JSON.stringify({ ...EMPTY_BASELINE, history: digits.map(digestOf), grants }, null, 2)}\n`;
const open = (root = top) => readClusterDirectory(join(root, DIRECTORY));
const commitsOf = async (root = top) => (await readHistory(open(root))).history.commits;

function write(files, directory = join(top, DIRECTORY)) {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
}

function save(files) {
  write(files);
  return commit(top);
}

function clone(...options) {
  git(top, "config", "uploadpack.allowFilter", "true");
  git(base, "clone", ...options, pathToFileURL(top).href, "clone");
  return join(base, "clone");
}

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "ciruela-history-"));
  top = join(base, "repository");
  git(base, "init", "-b", "main", top);
  write({ "cluster.yaml": clusterFile("A"), "applied.json": applied([1]), "master.key": "# one\n" });
});

afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(base, { recursive: true });
});

describe("the history", () => {
  test.each(["sha1", "sha256"])("has the files of a checkout of each commit, with %s", async (format) => {
    rmSync(join(top, ".git"), { recursive: true });
    git(top, "init", `--object-format=${format}`);
    commit(top);
    save({
      "server.yaml": "\ufeffzone: a\r\n",
      "keys/é b.key": "",
      "servers/web1/hooks/check": "#!/bin/sh\r\n",
      "cluster.yaml": `${clusterFile("A", "web2")}private: {site: www-data}\n`,
      "applied.json": applied([1, 2]),
    });
    symlinkSync("../master.key", join(top, DIRECTORY, "keys/link.key"));
    symlinkSync("keys", join(top, DIRECTORY, "retired-keys"));
    save({
      "README.md": "",
      "keys/.a.key": "",
      "other/a.key": "",
      "hooks/a/b": "",
      "hooks/binary": "\0\x01",
    });
    save({ "hooks/large": "x".repeat(1_100_000), "applied.json": "invalid" });
    const commits = await commitsOf();
    expect(commits.map(({ revision }) => revision)).toEqual(["", digestOf(2), digestOf(2), digestOf(1)]);
    expect(commits[0].source.size).toBe(5);
    for (const { id, source, servers } of commits) {
      git(top, "checkout", id);
      expect(open()).toMatchObject({ source, servers });
    }
  });

  test("lists both sides of a merge that discards one, and skips commits elsewhere", async () => {
    const first = commit(top);
    git(top, "checkout", "-b", "side");
    const side = save({ "master.key": "# side\n" });
    git(top, "checkout", "main");
    save({ "../staging/master.key": "" });
    const main = save({ "master.key": "# main\n" });
    git(top, "merge", "--strategy=ours", "side");
    const [merge, head] = [git(top, "rev-parse", "HEAD"), commit(top)];
    const { history } = await readHistory(open());
    expect(history).toMatchObject({
      head,
      isShallow: false,
      commits: { 0: { id: merge }, 3: { id: first } },
    });
    expect(Object.fromEntries(history.commits.map(({ id, parents }) => [id, parents]))).toEqual({
      [merge]: [main, side],
      [main]: [first],
      [side]: [first],
      [first]: [],
    });
  });

  test("has servers through a rotation, but not for an earlier cluster or an unreadable directory", async () => {
    commit(top);
    rmSync(join(top, DIRECTORY), { recursive: true });
    commit(top);
    for (const letters of ["B", "CB", "", "C"]) save({ "cluster.yaml": clusterFile(letters) });
    save({ "hooks/a": "x".repeat(600_000), "hooks/b": "x".repeat(600_000) });
    git(top, "revert", "HEAD");
    const { history } = await readHistory(open());
    const commits = withOwnServers(history, open().fingerprints).commits.toReversed();
    expect(commits.map(({ servers }) => servers?.length ?? 0)).toEqual([0, 0, 1, 1, 0, 1, 0, 1]);
    expect(commits.map(({ source }) => source.size)).toEqual([1, 0, 0, 0, 0, 0, 0, 0]);
  });

  test("is absent without a repository, a commit or the directory in the last commit", async () => {
    const none = { history: null, failure: null };
    expect(await readHistory(open())).toEqual(none);
    git(top, "commit", "--allow-empty", "-m", "empty");
    expect(await readHistory(open())).toEqual(none);
    commit(top);
    git(top, "rm", "-r", "--cached", ".");
    git(top, "commit", "-m", "remove");
    expect(await readHistory(open())).toEqual(none);
    rmSync(join(top, ".git"), { recursive: true });
    vi.stubEnv("PATH", base);
    expect(await readHistory(open())).toEqual(none);
  });

  test("is read in a worktree, a submodule, a linked directory and a Git hook", async () => {
    const id = commit(top);
    git(top, "worktree", "add", "../tree");
    git(base, "init", "outer");
    git(join(base, "outer"), "submodule", "add", top, "module");
    symlinkSync(top, join(base, "link"));
    vi.stubEnv("GIT_DIR", join(base, "outer/.git"));
    for (const root of ["tree", "outer/module", "link"])
      expect(await commitsOf(join(base, root))).toMatchObject([{ id, source: open().source }]);
  });

  test("is that of the directory itself if it is a repository", async () => {
    git(join(top, DIRECTORY), "init");
    const id = commit(join(top, DIRECTORY));
    expect(await commitsOf()).toMatchObject([{ id, source: open().source }]);
  });

  test("starts at a rename, and at the end of a shallow clone", async () => {
    commit(top);
    const id = save({ "master.key": "# two\n" });
    expect((await readHistory(open(clone("--depth=1")))).history).toMatchObject({
      isShallow: true,
      commits: [{ id, parents: [] }],
    });
    git(top, "mv", "./:web [1]", "web");
    const renamed = commit(top);
    const directory = readClusterDirectory(join(top, "web/ciruela-clusters/production"));
    expect((await readHistory(directory)).history.commits).toMatchObject([{ id: renamed, parents: [] }]);
  });

  test.each(["blob:none", "tree:0"])("is not fetched into a clone with the filter %s", async (filter) => {
    commit(top);
    save({ "master.key": "# two\n" });
    const root = clone(`--filter=${filter}`);
    expect(await readHistory(open(root))).toEqual({
      history: null,
      failure: expect.stringMatching(/--filter/),
    });
  });

  test("explains a distrusted repository and a missing Git", async () => {
    commit(top);
    vi.stubEnv("GIT_CONFIG_GLOBAL", join(base, "none"));
    vi.stubEnv("GIT_CONFIG_NOSYSTEM", "1");
    vi.stubEnv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1");
    expect((await readHistory(open())).failure).toMatch(/safe\.directory.*: run `git status`/);
    vi.stubEnv("PATH", base);
    expect((await readHistory(open())).failure).toBe("`git` is not in PATH: install Git");
  });

  test("runs no program that the repository configures", async () => {
    write({ ".gitattributes": "* filter=own diff=own\n", git: `#!/bin/sh\ntouch ${base}/trace` }, top);
    commit(top);
    const keys = "core.fsmonitor core.pager gpg.program diff.own.textconv filter.own.clean filter.own.smudge";
    for (const key of keys.split(" ")) git(top, "config", key, `touch ${base}/trace; cat`);
    git(top, "config", "log.showSignature", "true");
    expect(await commitsOf()).toHaveLength(1);
    expect(await findIgnored(open(), ["master.key"])).toEqual([]);
    expect(() => readFileSync(join(base, "trace"))).toThrow("ENOENT");
  });
});

describe("the ignore rules", () => {
  const MANAGED =
    `.ciruelaignore .gitignore alerts.yml applied.json authority.pem cluster.yaml configs/site.yaml
    hooks/check.sh keys/ci.key master.key page-tokens.txt retired-keys/old.key server.yaml servers/web1/configs/site.yaml
    servers/web1/hooks/check.sh servers/web1/server.yaml`.split(/\s+/);
  const OTHERS = ["cluster.key", "tls.pem", "keys/ci", "hooks/.env", "hooks/a~", "servers/web1/tls.key"];

  test.each(["*.key *.pem keys/ hooks/ *.txt *.json .* *.sh *.y*ml configs servers/", "* !*/"])(
    "keep %j from hiding exactly the managed files",
    async (rules) => {
      write({ ".gitignore": rules.replaceAll(" ", "\n") }, top);
      expect(await findIgnored(open(), ["master.key", "keys/ci.key"])).toEqual(["master.key", "keys/ci.key"]);
      const directory = open();
      rmSync(directory.path, { recursive: true });
      saveClusterDirectory(null, directory);
      write(Object.fromEntries([...MANAGED.slice(2), ...OTHERS].map((name) => [name, ""])));
      commit(top);
      expect(git(directory.path, "ls-files").split("\n")).toEqual(MANAGED);
      expect(await findIgnored(directory, [...MANAGED, ...OTHERS])).toEqual(OTHERS);
    },
  );

  test("hide the cluster key, and never replace those of the user", async () => {
    writeIgnoreRules(open().path);
    expect(await findIgnored(open(), ["cluster.key", "typo.yaml"])).toEqual(["cluster.key"]);
    write({ ".gitignore": "" });
    writeIgnoreRules(open().path);
    expect(await findIgnored(open(), ["cluster.key"])).toEqual([]);
  });
});

describe("applied.json", () => {
  test.each(["merge", "diff3"])(
    "yields the longer history and all grants from a conflict in %s style",
    (style) => {
      save({ "applied.json": applied([1], ["a"]) });
      git(top, "checkout", "-b", "side");
      save({ "applied.json": applied([1, 2, 3], ["a", "b"]) });
      git(top, "checkout", "main");
      save({ "applied.json": applied([1, 4], ["a", "c"]) });
      const settings = ["-c", `merge.conflictStyle=${style}`, "-c", "core.autocrlf=true"];
      expect(() => git(top, ...settings, "merge", "side")).toThrow("merge side");
      expect(open()).toMatchObject({
        baseline: { history: [1, 2, 3].map(digestOf), grants: ["a", "b", "c"] },
        baselineProblem: null,
      });
    },
  );

  test("counts as empty, with a problem, if it is invalid or missing", () => {
    write({ "applied.json": "<<<<<<< HEAD\n{" });
    expect(open()).toMatchObject({
      baseline: EMPTY_BASELINE,
      baselineProblem: { what: "not a file that setup has written" },
    });
    rmSync(join(top, DIRECTORY, "applied.json"));
    expect(open()).toMatchObject({ baseline: EMPTY_BASELINE, baselineProblem: { what: "no such file" } });
  });
});

test("the siblings of a directory are the others that can be read", () => {
  const parent = dirname(open().path);
  write({ "staging/cluster.yaml": clusterFile("B"), "broken/cluster.yaml": "[", file: "" }, parent);
  write({ "staging.bak/cluster.yaml": clusterFile("B") }, parent);
  symlinkSync("staging", join(parent, "link"));
  expect(findSiblingDirectories(open()).map(({ path }) => path)).toEqual([join(parent, "staging")]);
});
