/** Tests a path that has both releases and changes to single files, and a job that runs its own test. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";

let rig: ClusterRig;
let paths = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.174");
  rig.configure(1, [1]);
  writeFileSync(join(rig.configOf(1), "server.yaml"), "keep-versions: 2\n");
  await rig.start(1);
});
afterAll(() => rig.close());

const path = () => `/site/p${paths}`;
const served = (file = "page") => readFileSync(join(rig.rootOf(1), `p${paths}`, file), "utf8");
const run = (...args: string[]) => rig.client(rig.signed(...args, "-d", path(), rig.addressOf(1)));
const commitOf = (page: string) => Buffer.from(page).toString("hex").padEnd(40, "c");
function syncArguments(page: string, flag: string, more: readonly string[]) {
  const source = writeFileTree(rig.path(`source-${page}-${flag}`), { page, flag });
  const options = ["--meta", `commit=${commitOf(page)}`, ...more];
  return rig.signed("sync", "--replace", `${source}:${path()}`, ...options, rig.addressOf(1));
}
const sync = (page: string, ...more: string[]) => rig.client(syncArguments(page, "on", more));
const tested = (page: string, command: string, ...more: string[]) =>
  sync(page, "--rollback-on-failure", "--test", command, ...more);
async function putFlag(text: string, ...more: string[]) {
  writeFileSync(rig.path("flag"), text);
  const { status, stderr } = await run("put-file", "-s", rig.path("flag"), "-f", "/flag", ...more);
  expect([status, served("flag")], stderr).toEqual([0, text]);
}

/** Makes a command line run the built client, with the rig's key. */
const withClient = (command: string) =>
  `ciruela() { CIRUELA_KEY=$(cat ${rig.key.file}) ${process.execPath} ${CLIENT_PROGRAM} "$@"; }; ${command}`;

function runAdvice(stderr: string, status = 0): void {
  const [, command = "false"] = /run `(ciruela [^`]+)`/.exec(stderr) ?? [];
  const env = { PATH: process.env["PATH"], HOME: rig.path("home") };
  const result = spawnSync("sh", ["-c", withClient(command)], { encoding: "utf8", env, cwd: rig.path(".") });
  expect(result.status, `${command}\n${result.stderr}`).toBe(status);
}

beforeEach(async () => {
  paths += 1;
  expect((await sync("good")).status).toBe(0);
});

test("changes keep the previous build, and a plain rollback names the command that restores it", async () => {
  await putFlag("old");
  await sync("faulty");
  for (const text of ["1", "2", "3"]) await putFlag(text);
  for (const name of ["status", "history"])
    expect((await rig.client([name, "--concise", "-d", path(), rig.addressOf(1)])).stdout).toContain(
      "6661756+changes",
    );
  expect((await run("rollback", "--to", commitOf("faulty"))).stderr).toContain(
    "only with changes to its files, as",
  );
  const plain = await run("rollback");
  expect([plain.status, served(), served("flag")]).toEqual([0, "faulty", "2"]);
  expect(plain.stderr).toContain(`(commit ${commitOf("faulty").slice(0, 7)}), so this rollback undoes only`);

  const named = await run("rollback", "--dry-run", "--to", commitOf("good"));
  expect(named.stderr).toMatch(/no longer keep \w+ \(commit 676f6f6\) as it was built/);
  runAdvice(plain.stderr);
  expect([served(), served("flag")]).toEqual(["good", "old"]);
});

test("a plain rollback warns before it restores a build that a deployment has reverted", async () => {
  await sync("faulty");
  await sync("good");
  expect((await run("rollback", "--json")).stdout).toContain('"reason":"reverted_build_restored"');
  expect(served()).toBe("faulty");
});

test("a plain rollback of a change does not advise a reverted build", async () => {
  await sync("faulty");
  await sync("good");
  await putFlag("off");
  const { status, stderr } = await run("rollback");
  expect([status, stderr]).toEqual([0, expect.not.stringContaining("to go back to")]);
});

test("sync warns if it discards a change, and its remedy restores the file alone", async () => {
  await putFlag("off", "--message", "Incident");
  expect((await sync("next", "--dry-run")).stderr).toMatch(
    /would discard the changes to "flag", .*"Incident"/,
  );
  const { status, stderr } = await sync("next");
  expect([status, served("flag")]).toEqual([0, "on"]);
  expect(stderr).toMatch(/has discarded the changes to "flag", last made by .*"Incident"/);
  runAdvice(stderr);
  expect([served(), served("flag")]).toEqual(["next", "off"]);
  runAdvice(stderr.replace(/--version \w+/, "--version deadbeef"), 66);
  expect(served("flag")).toBe("off");
});

test("sync does not warn if the source has the change", async () => {
  await putFlag("off");
  const { status, stderr } = await rig.client(syncArguments("next", "off", []));
  expect([status, stderr]).toEqual([0, expect.not.stringContaining("discard")]);
});

test.each(["--concise", "--canary=1"])("a failed test undoes its own build, with %s", async (option) => {
  const { status, stderr } = await tested(
    "next",
    `grep next ${rig.rootOf(1)}/p${paths}/page && exit 22`,
    option,
  );
  expect([status, served()]).toEqual([3, "good"]);
  expect(stderr).not.toMatch(/^Deployed/m);
  expect(stderr).toMatch(/the test exited with status 22; \S+ was rolled back to \w+ \(commit 676f6f6\)\n$/);
});

test("the JSON result of a failed test names the restored version as live", async () => {
  const rows = parseJsonRows(await tested("next", "false", "--json"));
  const { image } = rows.find(({ type }) => type === "rolled_back") ?? {};
  expect(rows.at(-1)).toMatchObject({ ok: false, uploads: [{ state: "cancelled", live: [{ image }] }] });
});

test("the test gets neither the key nor stdout", async () => {
  const key = readFileSync(rig.key.file, "utf8");
  const args = syncArguments("next", "on", [
    "--json",
    "--rollback-on-failure",
    "--test",
    "echo seen:$SITE:$COPY:$CIRUELA_KEY",
  ]);
  const { status, stdout, stderr } = await rig.client(args, { SITE: "a", COPY: key, CIRUELA_KEY: key });
  expect([status, served()]).toEqual([0, "next"]);
  expect([stdout, stderr]).toEqual([
    expect.not.stringContaining("seen"),
    expect.stringContaining("seen:a::\n"),
  ]);
});

test("a failed test cancels nothing if the job has changed nothing", async () => {
  await sync("next");
  const { status, stderr } = await tested("next", "false");
  expect([status, served()]).toEqual([3, "next"]);
  expect(stderr).toContain("the same files were live before this command");
});

test("a failed test keeps a build that a change has built on", async () => {
  const change = `echo off | ciruela --port ${rig.port} put-file -d ${path()} -s - -f /flag ${rig.addressOf(1)}`;
  const { status, stderr } = await tested("next", withClient(`${change}; false`));
  expect([status, served(), served("flag")]).toEqual([3, "next", "off\n"]);
  runAdvice(stderr);
  expect(served()).toBe("good");
});

test.each([
  ["a signal", "kill $PPID; sleep 600", [], 143],
  ["the deadline", "trap '' TERM; exec sleep 9 2>&- >&-", ["--deadline", "5s"], 3],
])(
  "if %s ends the test, the job prints the command that undoes it",
  async (_, command, options, expected) => {
    const { status, stderr } = await tested("next", command, ...options);
    expect([status, served()]).toEqual([expected, "next"]);
    runAdvice(stderr);
    expect(served()).toBe("good");
  },
);

test("promote undoes a build whose test fails", async () => {
  const production = path();
  paths += 1;
  await sync("next");
  const options = ["--from", path(), "--to", production, "--rollback-on-failure", "--test", "false"];
  const { status } = await rig.client(rig.signed("promote", ...options, rig.addressOf(1)));
  expect([status, readFileSync(join(rig.rootOf(1), `p${paths - 1}/page`), "utf8")]).toEqual([3, "good"]);
});

test("refuses --test without --rollback-on-failure before it deploys", async () => {
  const { stderr } = await sync("next", "--test", `touch ${rig.path("ran")}`);
  expect([served(), existsSync(rig.path("ran"))]).toEqual(["good", false]);
  expect(stderr).toContain("needs --rollback-on-failure");
});

test("every command that writes a named file warns about a WAL database and about bytecode", async () => {
  const [database, bytecode] = [rig.path("search"), rig.path("compiled")];
  writeFileSync(database, "SQLite format 3\0\x10\0\x02\x02".padEnd(512, "\0"));
  writeFileSync(bytecode, "ab\r\n".padEnd(32, "\0"));
  const warningsOf = async (...args: string[]) =>
    parseJsonRows(await run(...args, "--json")).flatMap((row) => (row.type === "warning" ? row.reason : []));
  expect(await warningsOf("put-file", "-s", database, "-f", "/a.db")).toEqual(["sqlite_wal"]);
  expect(
    await warningsOf("patch", "--put", `${database}:/b`, "--put", `${bytecode}:/__pycache__/a.pyc`),
  ).toEqual(["python_bytecode", "sqlite_wal"]);
  expect(await warningsOf("put-file", "-s", bytecode, "-f", "/data")).toEqual([]);
});
