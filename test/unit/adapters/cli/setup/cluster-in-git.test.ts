/**
 * Tests `ciruela setup` with the real Git. The model in `test/simulation/setup/` explores longer histories.
 *
 * @module-tag alone
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { commit, git } from "../../../../support/git-repository.ts";
import {
  append,
  CI,
  clone,
  DIRECTORY,
  edit,
  enter,
  expectRefusal,
  EXTRA,
  holders,
  onServers,
  OPS,
  peers,
  read,
  remove,
  root,
  setup,
  succeed,
  target,
  web,
} from "./project-harness.ts";

const YES = { yes: true };
const run = (...words) => git(".", ...words);
const zones = () => onServers("server.yaml").map((text) => /^zone: (.*)/m.exec(text)?.[1] ?? null);

/** Runs an action in a fresh clone that has only the history up to a commit, and discards the clone. */
async function inClone(action, { at = "HEAD", depth = [] } = {}) {
  const [own, job] = [process.cwd(), mkdtempSync(join(root, "job-"))];
  git(job, "init", "-q");
  git(job, "fetch", "-q", ...depth, `file://${own}`, run("rev-parse", at));
  git(job, "checkout", "-q", "FETCH_HEAD");
  process.chdir(job);
  try {
    return await action();
  } finally {
    process.chdir(own);
  }
}

/** Commits, and lets CI apply the commit. */
async function push() {
  const id = commit(".");
  await inClone(succeed);
  return id;
}

async function revert() {
  run("revert", "--no-edit", "HEAD");
  await inClone(succeed);
}

beforeEach(() => {
  run("init", "-q", "-b", "main");
  commit(".");
});

describe("a CI job", { tags: "full" }, () => {
  test("revokes a key that an earlier job has added, also on a minority", async () => {
    append("master.key", EXTRA);
    await push();
    run("revert", "--no-edit", "HEAD");
    [web(1).isOn, web(2).isOn] = [false, false];
    expect((await inClone(() => setup(YES))).status).not.toBe(0);
    expect(holders(EXTRA)).toEqual([1, 2]);
    [web(1).isOn, web(2).isOn] = [true, true];
    await inClone(succeed);
    expect(holders(EXTRA)).toEqual([]);
  });

  test.each([true, false])(
    "changes nothing after a later commit with the earlier files (first run applied: %s)",
    async (isApplied) => {
      append("server.yaml", "zone: b\n");
      remove("master.key", isApplied ? "" : CI);
      const at = isApplied ? await push() : commit(".");
      await revert();
      await inClone(
        () => expectRefusal(YES, "stale_checkout", /later commit.*applied by .+@.+ at \d+-.*from commit/),
        { at },
      );
      expect([zones(), holders(CI)]).toEqual([
        [null, null, null],
        [1, 2, 3],
      ]);
    },
  );

  test.each(["master.key", "keys/other.key"])(
    "restores a revoked key in %s only with --overwrite",
    async (file) => {
      remove("master.key", CI);
      await push();
      append(file, CI);
      commit(".");
      await inClone(() => expectRefusal(YES, "stale_checkout", /\(ci\).*has been revoked.*--overwrite/));
      await inClone(() => succeed({ ...YES, overwrites: true }));
      await inClone(succeed);
      expect(web(2).read(file)).toContain(CI);
    },
  );

  test("reverts the rename of a key file", async () => {
    append("keys/old.key", EXTRA);
    await push();
    run("mv", join(DIRECTORY, "keys/old.key"), join(DIRECTORY, "keys/new.key"));
    await push();
    await revert();
    expect(onServers("keys/old.key")).toEqual([EXTRA, EXTRA, EXTRA]);
  });

  test("gets the remedy in a shallow clone, which still revokes what it can see", async () => {
    append("server.yaml", "zone: a\n");
    await push();
    remove("master.key", CI);
    commit(".");
    expect((await inClone(() => setup(YES), { depth: ["--depth=1"] })).stderr).toMatch(
      /shallow clone.*--unshallow/,
    );
    expect(holders(CI)).toEqual([]);
  });

  test("follows a branch that was applied before its commit, and then squashed", async () => {
    run("checkout", "-q", "-b", "topic");
    append("server.yaml", "zone: a\n");
    await succeed();
    run("checkout", "--", join(DIRECTORY, "applied.json"));
    commit(".");
    await succeed();
    run("checkout", "-q", "-f", "main");
    run("merge", "--squash", "topic");
    commit(".", "squashed");
    edit("server.yaml", (text) => text.replace("zone: a", "zone: b"));
    await push();
    expect(zones()).toEqual(["b", "b", "b"]);
  });
});

describe("a server", { tags: "full" }, () => {
  test("leaves and returns with reverts", async () => {
    await succeed({ hosts: ["root@web4"] });
    commit(".");
    await revert();
    expect([peers(1), web(4).files.size]).toEqual(["web1,web2,web3", 0]);
    await revert();
    expect(peers(1)).toBe("web1,web2,web3,web4");
  });

  test.each(["by CI", "before the commit"])(
    "stays if it has joined again since its line was deleted %s",
    async (when) => {
      remove("cluster.yaml", /.*web3.*\n/);
      if (when !== "by CI") await succeed();
      await (when === "by CI" ? push() : commit("."));
      expect(peers(1)).toBe("web1,web2");
      enter("second");
      await succeed({ hosts: ["root@web1", "root@web3"] });
      enter("own");
      append("server.yaml", "zone: a\n");
      commit(".");
      expect((await inClone(succeed)).stderr).toMatch(/now lists web3/);
      expect([peers(1), zones()]).toEqual(["web1,web2,web3", ["a", "a", "a"]]);
    },
  );

  test("that CI has removed leaves the targets of every later job", async () => {
    await succeed({ hosts: ["root@web4"] });
    run("checkout", "--", join(DIRECTORY, "applied.json"));
    writeFileSync("ciruela.yaml", readFileSync("ciruela.yaml", "utf8").replace("web3", "web4"));
    await push();
    remove("cluster.yaml", /.*web4.*\n/);
    await push();
    expect(await inClone(() => succeed().then(() => target().hosts))).toEqual(["web1", "web2", "web3"]);
  });

  test("that was removed while dead is not contacted again", async () => {
    web(3).isOn = false;
    remove("cluster.yaml", /.*web3.*\n/);
    commit(".");
    expect((await inClone(succeed)).stderr).toMatch(/web3.*--rotate-key/);
    web(3).isOn = true;
    expect((await inClone(succeed)).stderr).not.toContain("web3");
  });
});

test("a conflict in applied.json blocks no revocation", async () => {
  clone("other");
  append("server.yaml", "zone: a\n");
  await succeed();
  commit(".");
  enter("other");
  await succeed({ imports: true });
  append("master.key", EXTRA);
  await succeed();
  commit(".");
  expect(() => run("pull", "--no-rebase", join(root, "own"), "main")).toThrow();
  expect(read("applied.json")).toContain("<<<<<<<");
  remove("master.key", EXTRA);
  await succeed();
  expect([holders(EXTRA), read("applied.json").includes("<<<")]).toEqual([[], false]);
});

test("a key file that Git ignores is an error in a clone, which an import corrects", async () => {
  for (const path of [".git", join(DIRECTORY, ".gitignore")]) rmSync(path, { recursive: true });
  writeFileSync(".gitignore", "*.key\n");
  run("init", "-q");
  commit(".");
  await inClone(async () => {
    for (const options of [YES, { ...YES, overwrites: true }])
      await expectRefusal(options, "invalid_configuration", /master.key is missing, because Git ignores it/);
    await succeed({ imports: true });
    await succeed();
    commit(".");
    expect(run("ls-files")).toContain("master.key");
    expect(readFileSync(join(DIRECTORY, "master.key"), "utf8")).toContain(OPS);
  });
  expect(holders(OPS)).toEqual([1, 2, 3]);
});

describe("a CI job that cannot read earlier files", () => {
  test("revokes a key whose file a filter encodes", async () => {
    writeFileSync(join(root, ".gitconfig"), '[filter "secret"]\nclean = gzip -n\nsmudge = gzip -d\n');
    writeFileSync(".gitattributes", "*.key filter=secret\n");
    const withFilter = (...words) => run("-c", `include.path=${join(root, ".gitconfig")}`, ...words);
    const job = async () => {
      withFilter("commit", "-qam", "edit");
      const [own, checkout] = [process.cwd(), mkdtempSync(join(root, "job-"))];
      withFilter("clone", "-q", ".", checkout);
      process.chdir(checkout);
      await succeed().finally(() => process.chdir(own));
    };
    withFilter("add", ".gitattributes");
    append("master.key", EXTRA);
    await job();
    remove("master.key", EXTRA);
    await job();
    expect(holders(EXTRA)).toEqual([]);
  });

  test("revokes a key in the commit that moves the project, and names it without Git", async () => {
    append("master.key", EXTRA);
    await push();
    remove("master.key", EXTRA);
    mkdirSync("site");
    run("mv", "ciruela.yaml", "ciruela-clusters", "site");
    commit(".");
    await inClone(async () => {
      rmSync(".git", { recursive: true });
      process.chdir("site");
      await expectRefusal(YES, "stale_checkout", /still accept .*\(extra\) in master\.key/);
    });
    await inClone(() => (process.chdir("site"), succeed()));
    expect(holders(EXTRA)).toEqual([]);
  });
});

describe("a removed server", () => {
  const delist = () => (edit("cluster.yaml", (text) => text.replace(/.*web3.*\n/, "")), commit("."));

  test.each(["rejected", "unreachable"])(
    "that runs, but whose login is %s, is uninstalled by a later job",
    async (login) => {
      delist();
      web(3).login = login;
      for (const attempt of ["first", "repeated"]) {
        const { status, stderr } = await inClone(() => setup(YES));
        expect([status, peers(1)], attempt).toEqual([69, "web1,web2"]);
        expect(stderr).toMatch(/cannot log in.* it is not dead/);
      }
      web(3).login = null;
      await inClone(succeed);
      expect([web(3).service, web(3).read("cluster.key")]).toEqual(["inactive", undefined]);
    },
  );

  test("that rejects the login stays unfinished in the same checkout, until the user gives it up", async () => {
    delist();
    web(3).login = "rejected";
    expect([(await setup(YES)).status, (await setup(YES)).status]).toEqual([69, 69]);
    expect((await succeed({ yes: true, overwrites: true })).stderr).toMatch(
      /without its help.*Permission denied/,
    );
    await succeed();
  });

  test("makes a CI job name the hosts to commit", async () => {
    delist();
    vi.stubEnv("CI", "true");
    expect((await inClone(succeed)).stderr).toMatch(
      /warning: the committed ciruela.yaml has outdated `hosts`/,
    );
  });
});

test("a dry run reports an invalid file before it needs a login", async () => {
  append("server.yaml", "keep-verions: 1\n");
  for (const n of [1, 2, 3]) web(n).login = "rejected";
  await expectRefusal({ dryRun: true }, "invalid_configuration", /server.yaml:\d+.*keep-verions/);
});
