/** Tests what a person learns from `history`, `status`, `doctor` and `delete` about a path with releases, failures and changes. */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
let paths = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.178");
  const [held, started] = [rig.path("held"), rig.path("started")];
  const after = rig.script(
    `page=$(cat "$CIRUELA_DIR/page"); case $page in slow*) touch ${started}; while [ -e ${held} ]; do sleep 0.05; done; esac; [ "\${page#*-}" != unhealthy ]`,
  );
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(join(rig.configOf(server), "server.yaml"), `keep-versions: 2\nafter: [${after}]\n`);
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());
beforeEach(() => void (paths += 1));

const path = () => `/site/p${paths}`;
const words = (...args: string[]) => rig.signed(...args, "-d", path(), rig.addressOf(1));
const run = (...args: string[]) => rig.client(words(...args));
const atTerminal = async (...args: string[]) =>
  (await collectOutput(rig.spawnAtTerminal(words(...args)))).stdout;
function sync(digit: number, page: string, ...more: string[]) {
  const source = writeFileTree(rig.path(`source-${digit}-${page}`), { page, digit: `${digit}` });
  const options = ["--meta", `commit=${String(digit).repeat(40)}`, ...more];
  return rig.client(rig.signed("sync", "--replace", `${source}:${path()}`, ...options, rig.addressOf(1)));
}
function putRates(text: string) {
  writeFileSync(rig.path("rates"), text);
  return run("put-file", "-s", rig.path("rates"), "-f", "/rates");
}

/** Returns the event, the state of the files and the commit of each row. */
async function timeline(): Promise<readonly string[]> {
  const { stdout } = await run("history", "--concise");
  const rows = stdout.matchAll(/^[\d :-]+? {2,}(.+?) {2,}[0-9a-f]{8} {2,}(\w+) .*?(\d{7}\+?)/gm);
  return Array.from(rows, ([, event, files, commit]) => `${event}, ${files}, ${commit}`);
}

test("history tells which commit was live, and why", async () => {
  await sync(1, "good");
  for (const text of ["1", "2", "3", "4"]) await putRates(text);
  await sync(2, "unhealthy", "--rollback-on-failure");
  await sync(3, "good", "--rollback-on-failure", "--test", "false");
  await sync(4, "faulty");
  await putRates("5");
  await run("rollback", "--to", "1111111", "--message", "Checkout errors");
  expect(await timeline()).toEqual([
    "rolled back, current, 1111111+",
    "changed, kept, 4444444+",
    "deployed, kept, 4444444",
    "rolled back, kept, 1111111+",
    "test failed, gone, 3333333",
    "rolled back, kept, 1111111+",
    "hook failed, gone, 2222222",
    "4 changes, kept, 1111111+",
    "deployed, changed, 1111111",
  ]);
  expect((await run("history", "--concise")).stdout).toContain("A + marks a build with later changes");
  const all = (await run("history", "--all", "--concise")).stdout;
  expect(all.match(/ changed .* \d{7}\+/g)).toHaveLength(5);
  expect(all).toMatch(/ failed .* 2222222/);
});

test("history does not guess the outcome of a version that no server keeps", async () => {
  for (const digit of [1, 2, 3, 4]) await sync(digit, "good");
  expect((await timeline()).slice(2)).toEqual(["deployed, kept, 2222222", "unknown, gone, 1111111"]);
});

test("doctor and delete name a version by its commit, but only in a terminal", async () => {
  await sync(5, "unhealthy");
  await putRates("1");
  const named = /[0-9a-f]{8} \(commit 5555555 \+ changes\)/;
  const doctor = await atTerminal("doctor");
  expect(doctor).toMatch(named);
  expect(doctor.match(/deploy a corrected version/g)).toHaveLength(1);
  expect(await timeline()).toContain("hook failed, kept, 5555555");
  expect((await run("delete", "--dry-run")).stdout).toMatch(/^Would delete \S+ \(version \w{8}\) from 3/);
  expect(await atTerminal("delete", "--yes")).toMatch(named);
  expect((await run("history", "--concise")).stdout).toMatch(/^[\d :-]+ deleted +key$/m);
});

test("an automatic rollback has its own time", async () => {
  await sync(1, "good");
  await sync(2, "good", "--rollback-on-failure", "--test", "sleep 1; false");
  const [undone, deployed] = parseJsonRows(await run("history", "--all", "--json")).map(({ time }) =>
    Date.parse(time),
  );
  expect(undone - deployed).toBeGreaterThanOrEqual(1_000);
});

test.each([
  ["slow", [], 0],
  ["slow", ["--concise", "--rollback-on-failure", "--confirm", "all"], 0],
  ["slow-unhealthy", [], 3],
])(
  "if a change overlaps the hook of a %s build, with %j, sync exits with %i",
  async (page, options, expected) => {
    await sync(6, "good");
    writeFileSync(rig.path("held"), "");
    rmSync(rig.path("started"), { force: true });
    const job = sync(7, page, ...options, ...(options.length === 0 ? ["--json"] : []));
    await until("the hook runs", () => existsSync(rig.path("started")));
    const change = putRates("1");
    await until("the change is live", () =>
      SERVERS.every((server) => existsSync(join(rig.rootOf(server), `p${paths}/rates`))),
    );
    rmSync(rig.path("held"));
    const [result] = await Promise.all([job, change]);
    expect(result.status, result.stderr).toBe(expected);
    if (options.length > 0) expect(result.stdout + result.stderr).toMatch(/^Deployed .* on 3 of 3 servers/m);
    else expect(parseJsonRows(result).at(-1)).toMatchObject({ ok: expected === 0 });
    if (expected === 0) expect(result.stdout + result.stderr).not.toMatch(/superseded|newer version/);
  },
);

test("the log of a slow job names the hook that it waits for, and has no progress bar", async () => {
  writeFileSync(rig.path("held"), "");
  const source = writeFileTree(rig.path("slow"), { page: "slow" });
  const job = rig.spawnClient(
    rig.signed("sync", "--concise", "--replace", `${source}:${path()}`, rig.addressOf(1)),
  );
  job.stderr?.on(
    "data",
    (chunk) => String(chunk).includes("running after") && rmSync(rig.path("held"), { force: true }),
  );
  const { stderr } = await collectOutput(job);
  expect(stderr).toMatch(/^\/site\/p\d+: running after: n\d/m);
  expect(stderr).not.toMatch(/\[[#-]+\]/);
});
