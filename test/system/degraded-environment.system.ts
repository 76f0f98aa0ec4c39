/**
 * Runs servers in broken environments: full or read-only file systems, few file descriptors, no /proc, no atomic rename
 * exchange, a suspended process and an unmounted image directory. A server must either stay up, report the problem and
 * recover without a restart, or refuse to start and give the reason.
 *
 * Requires root and the Debian packages mount, util-linux and strace. `test/integration/bad-input/case-catalog.ts` quotes the test
 * titles; the codes in them are its IDs.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { connect } from "node:net";
import {
  chmodSync,
  chownSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
} from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../support/rig/server-config.ts";

const RECOVERY_TIMEOUT_MS = 60_000;
const SERVERS = [1, 2, 3];
const NOBODY = 65_534;

let rig: ClusterRig;
let mounted: string[] = [];
beforeAll(async () => {
  await build();
});
beforeEach(async () => {
  rig = await ClusterRig.create("127.0.91");
  for (const each of SERVERS) rig.configure(each, SERVERS);
});
afterEach(async () => {
  for (const each of mounted) spawnSync("umount", ["-l", each]);
  mounted = [];
  await rig.close();
});

/** Mounts a tmpfs over the third server's image directory, and returns the mount point. */
function mountImages(options: string): string {
  const at = rig.rootOf(3);
  execFileSync("mount", ["-t", "tmpfs", "-o", options, "tmpfs", at]);
  mounted.push(at);
  return at;
}

function remount(at: string, options: string): void {
  expect(mounted).toContain(at); // A test that has timed out keeps running after its teardown.
  execFileSync("mount", ["-o", `remount,${options}`, at]);
}

const tree = (name: string, files = 1) =>
  writeFileTree(
    rig.path(name),
    Object.fromEntries(Array.from({ length: files }, (_, at) => [`f${at}`, `${name} ${at}`])),
  );
const upload = async (name: string, files = 1) => {
  const { status, stderr } = await rig.sync(
    "--deadline",
    "8s",
    "--append",
    `${tree(name, files)}:/site/${name}`,
    rig.addressOf(1),
  );
  // Status 3 is allowed, because one of the three servers may miss the deadline.
  expect([0, 3], stderr).toContain(status);
};
const hasImage = (server: number, name: string) => readdirSync(rig.rootOf(server)).includes(name);
const problems = async (server: number) =>
  ((await rig.page(server)) as { problems: { about: string; what: string }[] }).problems;
/** Waits until the third server reports a matching problem on its status page. */
async function expectProblem(about: string, what: RegExp): Promise<void> {
  await until(`${about} is reported`, async () =>
    (await problems(3)).some((each) => each.about === about && what.test(each.what)),
  );
}
async function expectRecovered(name: string): Promise<void> {
  await until(`${name} is there`, () => hasImage(3, name), RECOVERY_TIMEOUT_MS);
  await until(
    "the server reports no problems",
    async () => (await problems(3)).length === 0,
    RECOVERY_TIMEOUT_MS,
  );
}

test("BF13 BS13 reports a read-only image file system, and resumes downloads once it is writable", async () => {
  const at = mountImages("size=64m");
  for (const each of SERVERS) await rig.start(each);
  await upload("before");
  await until("the earlier image is present", () => hasImage(3, "before"));
  remount(at, "ro");
  await expectProblem(`disk of ${at}`, /\(read_only.*remount it read-write/);
  await upload("during");
  await expectProblem("download /site/during", /\(read_only.*remount it read-write/);
  expect(hasImage(3, "before")).toBe(true);
  expect((await fetch(`http://${rig.addressOf(3)}:${rig.port}/list-dir/site`)).status).toBe(200);
  remount(at, "rw");
  await expectRecovered("during");
});

test("BF12 reports inode exhaustion, and resumes the download once inodes are available", async () => {
  const at = mountImages("size=64m,nr_inodes=60");
  for (const each of SERVERS) await rig.start(each);
  await upload("many", 200);
  await expectProblem("download /site/many", /needs 200 inodes.*\(no_space\): free up inodes/);
  remount(at, "nr_inodes=10000");
  await expectRecovered("many");
});

test("BE5 downloads an image despite a limit of 64 file descriptors and 100 idle connections", async () => {
  await rig.start(1);
  await rig.start(2);
  await rig.startUnder(["prlimit", "--nofile=64:64"], 3);
  expect(rig.logOf(3)).toContain("connections are limited to 16 because the process can open only 64 files");
  const idleConnections = Array.from({ length: 100 }, () =>
    connect(rig.port, rig.addressOf(3)).on("error", () => {}),
  );
  await upload("through");
  await until("the image is present", () => hasImage(3, "through"), RECOVERY_TIMEOUT_MS);
  for (const each of idleConnections) each.destroy();
  await until(
    "the server reports no problems",
    async () => (await problems(3)).length === 0,
    RECOVERY_TIMEOUT_MS,
  );
});

test("BE5 refuses to start and explains why when /proc or atomic rename exchange is missing", async () => {
  const noProc = rig.startUnder(
    ["unshare", "-m", "sh", "-c", 'mount -t tmpfs tmpfs /proc && exec "$@"', "sh"],
    1,
  );
  await expect(noProc).rejects.toThrow(/exited with 78 [^]*\/proc\/self\/fd\S* does not exist: mount procfs/);
  const inject = ["-e", "trace=renameat2", "-e", "inject=renameat2:error=ENOSYS"];
  const noExchange = rig.startUnder(["strace", "-f", "-qq", "-o", "/dev/null", ...inject], 2);
  await expect(noExchange).rejects.toThrow(/exited with 78 [^]*exchange_unsupported/);
});

test("BE6 catches up after being suspended for longer than the connection timeout", async () => {
  for (const each of SERVERS) await rig.start(each);
  process.kill(rig.pidOf(3), "SIGSTOP");
  await sleep(12_000); // Twice the timeout for a silent connection.
  await upload("meanwhile");
  expect(hasImage(3, "meanwhile")).toBe(false);
  process.kill(rig.pidOf(3), "SIGCONT");
  await expectRecovered("meanwhile");
});

test("BF7 reports an unmounted image directory, does not treat its images as removed, and recovers once it is mounted", async () => {
  for (const each of SERVERS) await rig.start(each);
  await upload("one");
  await until("the first image is present", () => hasImage(3, "one"));
  for (const each of SERVERS) await rig.stop(each);
  renameSync(rig.rootOf(3), rig.path("away"));
  mkdirSync(rig.rootOf(3));
  await rig.start(3);
  await expectProblem("images of site", /^1 of 1 paths are missing from .*if the file system is not mounted/);
  expect(await rig.page(3, "/deleted/")).toEqual([]);
  await rig.stop(3);
  for (const name of readdirSync(rig.rootOf(3))) expect(name).toMatch(/^\.tmp\./);
  execFileSync("rm", ["-rf", rig.rootOf(3)]);
  renameSync(rig.path("away"), rig.rootOf(3));
  for (const each of SERVERS) await rig.start(each);
  expect(hasImage(3, "one")).toBe(true);
  expect(await problems(3)).toEqual([]);
});

test("BS12 downloads newer uploads again after being restored from a backup", async () => {
  for (const each of SERVERS) await rig.start(each);
  await upload("one");
  await until("the first image is present", () => hasImage(3, "one"));
  await rig.stop(3);
  const serverDirectory = rig.path("server-3");
  execFileSync("cp", ["-a", serverDirectory, `${serverDirectory}.backup`]);
  await rig.start(3);
  await upload("two");
  await rig.sync("--deadline", "8s", "--replace", `${tree("newer")}:/site/one`, rig.addressOf(1));
  const content = () => readFileSync(`${rig.rootOf(3)}/one/f0`, "utf8");
  await until("the newer image is present", () => content() === "newer 0");
  await rig.stop(3);
  execFileSync("rm", ["-rf", serverDirectory]);
  renameSync(`${serverDirectory}.backup`, serverDirectory);
  expect([content(), hasImage(3, "two")]).toEqual(["one 0", false]);
  await rig.start(3);
  await until(
    "the server has caught up",
    () => content() === "newer 0" && hasImage(3, "two"),
    RECOVERY_TIMEOUT_MS,
  );
  expect(await problems(3)).toEqual([]);
});

test("BF5 does not hard-link a file into a new image if it is immutable or has another owner", async () => {
  await rig.start(3);
  const linkCount = (file: string) => statSync(`${rig.rootOf(3)}/second/${file}`).nlink;
  const send = async (name: string, more: Readonly<Record<string, string>>) => {
    const source = writeFileTree(rig.path(name), {
      foreign: "foreign",
      fixed: "fixed",
      plain: "plain",
      ...more,
    });
    expect((await rig.sync("--append", `${source}:/site/${name}`, rig.addressOf(3))).status).toBe(0);
  };
  await send("first", {});
  const first = `${rig.rootOf(3)}/first`;
  chownSync(`${first}/foreign`, 1_234, 1_234);
  execFileSync("chattr", ["+i", `${first}/fixed`]);
  try {
    await send("second", { more: "more" });
    expect(["plain", "foreign", "fixed"].map(linkCount)).toEqual([2, 1, 1]);
  } finally {
    execFileSync("chattr", ["-i", `${first}/fixed`]);
  }
});

test("BL2 names an unreadable source directory and uploads nothing", async () => {
  await rig.start(1);
  const source = tree("closed");
  mkdirSync(`${source}/secret`, { mode: 0o700 });
  const key = rig.path("key-of-nobody");
  copyFileSync(rig.keyFile, key);
  chownSync(key, NOBODY, NOBODY);
  chmodSync(rig.directory, 0o755);
  const args = [
    "--reuid",
    String(NOBODY),
    "--clear-groups",
    process.execPath,
    CLIENT_PROGRAM,
    "--port",
    String(rig.port),
  ];
  const { status, stderr } = spawnSync(
    "setpriv",
    [...args, "sync", "-i", key, "--append", `${source}:/site/closed`, rig.addressOf(1)],
    { encoding: "utf8" },
  );
  expect([status, stderr]).toEqual([
    1,
    expect.stringMatching(
      /closed": you do not have permission to read a file or directory in the source.*EACCES at \/secret\b/,
    ),
  ]);
  expect(hasImage(1, "closed")).toBe(false);
});

test("BF9 reports a tree deeper than the file descriptor limit, and still completes other uploads", async () => {
  await rig.startUnder(["prlimit", "--nofile=100:100"], 3);
  const deep = rig.path("deep");
  writeFileTree(deep, { [`${"d/".repeat(120)}file`]: "deep" });
  const { status } = await rig.sync("--deadline", "8s", "--append", `${deep}:/site/deep`, rig.addressOf(3));
  expect(status).toBe(3);
  await expectProblem("download /site/deep", /\(too_many_open.*raise its limit/);
  const flat = await rig.sync(
    "--deadline",
    "20s",
    "--append",
    `${tree("flat")}:/site/flat`,
    rig.addressOf(3),
  );
  expect([flat.status, hasImage(3, "flat"), hasImage(3, "deep")]).toEqual([0, true, false]);
  await rig.stop(3);
  await rig.start(3);
  await until("with enough of them it can be deleted", () => {
    return readdirSync(rig.rootOf(3)).filter((name) => name.startsWith(".tmp.")).length <= 1;
  });
});
