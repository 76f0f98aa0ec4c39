/** Tests what the client reports if a hook objects to a restored version, and that the command which it advises works. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let paths = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.168");
  rig.configure(1, [1]);
  const check = rig.script(
    `[ ! -e ${rig.path("rule")} ] || ! grep -q good page || { echo "version.json is missing"; exit 1; }`,
  );
  const after = rig.script(
    `[ ! -e ${rig.path("outage")} ] || { sleep 1; echo "no database"; exit 2; }; ! grep -q faulty page`,
  );
  writeFileSync(
    join(rig.configOf(1), "server.yaml"),
    `keep-versions: 9\ncheck: [${check}]\nafter: [${after}]\n`,
  );
  await rig.start(1);
});
afterAll(() => {
  vi.unstubAllEnvs();
  return rig.close();
});

const path = () => `/site/p${paths}`;
const served = () => readFileSync(join(rig.rootOf(1), `p${paths}/page`), "utf8");
const run = (...args: string[]) => rig.client(rig.signed(...args, "-d", path(), rig.addressOf(1)));
const sync = (page: string, ...more: string[]) => {
  const source = writeFileTree(rig.path(`source-${page}`), { page });
  return rig.client(rig.signed("sync", "--replace", `${source}:${path()}`, ...more, rig.addressOf(1)));
};
const cause = (name: "rule" | "outage") => writeFileSync(rig.path(name), "");

async function expectRemedyToWork(stderr: string): Promise<void> {
  const [, command = ""] =
    /run `ciruela ([a-z ]+ --to \w+)` with the same hosts or target\.\n$/.exec(stderr) ?? [];
  for (const name of ["rule", "outage"]) rmSync(rig.path(name), { force: true });
  const remedy = await run(...command.split(" "));
  expect(remedy.status, remedy.stderr).toBe(0);
  expect(served()).toBe("good");
}

beforeEach(async () => {
  paths += 1;
  for (const name of ["rule", "outage"]) rmSync(rig.path(name), { force: true });
  await sync("good");
});

const UNDOING_OPTIONS = ["--rollback-on-failure --concise", "--canary 1 --plain"];

test.each(UNDOING_OPTIONS)(
  "sync %s reports that `check` has rejected the restored version",
  async (options) => {
    cause("rule");
    const { status, stderr } = await sync("faulty", ...options.split(" "));
    expect([status, served()]).toEqual([3, "faulty"]);
    expect(stderr).toMatch(
      /The `check` hook rejected the rollback to \w{8} on \S+ \(exit code 1: version.json is missing\)/,
    );
    expect(stderr).not.toContain("has not reached");
    await expectRemedyToWork(stderr);
  },
);

test.each(UNDOING_OPTIONS)("sync %s waits for the `after` hook of the restored version", async (options) => {
  cause("outage");
  const { status, stderr } = await sync("next", ...options.split(" "));
  expect([status, served()]).toEqual([3, "good"]);
  expect(stderr).toMatch(/failed for the restored version, \w{8}, on \S+ \(exit code 2: no database\)/);
  expect(stderr).not.toMatch(/is (still )?serving/);
  await expectRemedyToWork(stderr);
});

test.each([
  [
    "rule",
    "not_rolled_back",
    /version.json is missing\), so \w{8} stays live there; .* rollback -d \S+ --to /,
  ],
  [
    "outage",
    "restored_unhealthy",
    /no database\), and that version stays live; .* release retry -d \S+ --to /,
  ],
] as const)("--rollback-on-failure --json warns after a new %s", async (name, reason, message) => {
  cause(name);
  const rows = parseJsonRows(await sync("faulty", "--rollback-on-failure", "--json"));
  expect(rows.filter(({ type }) => type === "warning")).toMatchObject([
    { reason, message: expect.stringMatching(message) },
  ]);
});

test("a rejected rollback or stop names the live version, and is not taken for a failed deployment", async () => {
  cause("rule");
  await sync("faulty");
  for (const command of ["rollback", "release stop"]) {
    const { status, stderr } = await run(...command.split(" "), "--concise");
    expect(status).toBe(3);
    expect(stderr).toMatch(/version.json is missing\n.* is still serving \w{8}\. .* make the hook accept /);
  }
  const { stderr } = await run("rollback", "--concise");
  expect(stderr).toMatch(/has rejected the last attempt to restore \w{8}, so this rollback tries that again/);
  await expectRemedyToWork(stderr);
});

test("the library takes its canaries from the target, unless the call overrides them", async () => {
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const target = { hosts: [`${rig.addressOf(1)}:${rig.port}`], identity: rig.keyFile, canary: "web9" };
  const project = rig.path("ciruela.yaml");
  writeFileSync(project, JSON.stringify({ targets: { live: target } }));
  const cluster = await createRequire(import.meta.url)("ciruela").connect({ project });
  const deploy = (options = {}) => cluster.deploy(path(), { files: { page: "next" } }, options);
  await expect(deploy()).rejects.toThrow(
    '`canary` of the target live: the cluster has no server named "web9"',
  );
  expect(await deploy({ canary: "all" })).toMatchObject({ deployed: true });
  expect(await cluster.rollback(path())).toMatchObject({ deployed: true });
  await cluster.close();
});
