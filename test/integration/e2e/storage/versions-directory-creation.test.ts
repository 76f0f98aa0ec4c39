/** A real server creates a missing versions directory, unless it cannot, or has lost one with versions in it. */
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  renameSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { WAIT_TIMEOUT_MS } from "../../../support/time-limits.ts";

const isRoot = process.geteuid?.() === 0;

async function createRig() {
  await build();
  const rig = await ClusterRig.create("127.66.232");
  onTestFinished(() => rig.close());
  rig.configure(1, [1]);
  const setVersions = (key: string, path: string): void =>
    writeFileSync(`${rig.configOf(1)}/server.yaml`, `directories: {${key}: {versions-directory: ${path}}}`);
  const run = (wrapper: readonly string[], ...more: readonly string[]) => {
    const [program = "", ...args] = [...wrapper, ...rig.commandOf(1), ...more];
    return spawnSync(program, args, { encoding: "utf8", timeout: WAIT_TIMEOUT_MS });
  };
  return { rig, setVersions, run };
}

function accessOf(path: string): readonly number[] {
  const { mode, gid } = statSync(path);
  return [mode & 0o7777, gid];
}

test("a start creates the directory like its base directory, but not again once it has had versions", async () => {
  const { rig, setVersions, run } = await createRig();
  const versions = rig.path("versions/site");
  setVersions("site", versions);
  if (isRoot) chownSync(rig.rootOf(1), 0, 33);
  chmodSync(rig.rootOf(1), 0o2770);
  const { status, stdout } = run([], "--check-config");
  expect([status, existsSync(rig.path("versions"))]).toEqual([0, false]);
  expect(stdout).toContain(`${versions}, which the server will create`);

  await rig.start(1);
  expect(accessOf(versions)).toEqual(accessOf(rig.rootOf(1)));
  await rig.stop(1);
  renameSync(versions, rig.path("unused"));
  await rig.start(1);
  await rig.sync(
    "--replace",
    `${writeFileTree(rig.path("source"), { file: "" })}:/site/current`,
    rig.addressOf(1),
  );
  expect(realpathSync(`${rig.rootOf(1)}/current`)).toContain(`${versions}/current.`);
  await rig.stop(1);

  renameSync(versions, rig.path("moved"));
  for (const options of [["--check-config"], []]) {
    const refused = run([], ...options);
    expect(refused.stderr).toContain("does not exist, but the database has versions in it");
    expect([refused.status, existsSync(versions)]).toEqual([78, false]);
  }
});

test("a reload creates the directory of a new base directory", async () => {
  const { rig, setVersions } = await createRig();
  await rig.start(1);
  rig.configure(1, [1], { app: {} });
  setVersions("app", rig.path("app-versions"));
  process.kill(rig.pidOf(1), "SIGHUP");
  await until("the directory exists", () => existsSync(rig.path("app-versions")));
  await rig.sync(
    "--replace",
    `${writeFileTree(rig.path("source"), { file: "" })}:/app/current`,
    rig.addressOf(1),
  );
  expect(realpathSync(`${rig.rootOf(1, "app")}/current`)).toContain("/app-versions/current.");
});

test("the check and the start refuse a directory whose parent is not writable", async () => {
  const { rig, setVersions, run } = await createRig();
  mkdirSync(rig.path("closed"), { mode: 0o555 });
  setVersions("site", rig.path("closed/versions"));
  for (const options of [["--check-config"], []]) {
    const refused = run(isRoot ? ["setpriv", "--bounding-set=-dac_override"] : [], ...options);
    expect(refused.stderr).toMatch(/server.yaml:1:\d+: .* cannot be created \(EACCES\): create it/);
    expect(refused.status).toBe(78);
  }
});

test.runIf(isRoot)(
  "a start that cannot set the group of a private directory leaves nothing behind",
  async () => {
    const { rig, setVersions, run } = await createRig();
    mkdirSync(rig.path("parent"));
    setVersions("site", rig.path("parent/versions"));
    chownSync(rig.rootOf(1), 0, 33);
    chmodSync(rig.rootOf(1), 0o750);
    const refused = run(["setpriv", "--bounding-set=-chown"]);
    expect(refused.stderr).toContain("cannot be created (EPERM)");
    expect([refused.status, readdirSync(rig.path("parent"))]).toEqual([78, []]);
  },
);

test("a server fetches the live version again into an empty replacement of a lost directory", async () => {
  const { rig, setVersions } = await createRig();
  for (const server of [1, 2]) rig.configure(server, [1, 2]);
  setVersions("site", rig.path("versions"));
  await rig.startAll(2);
  const source = writeFileTree(rig.path("source"), { file: "" });
  await rig.sync("--confirm", "all", "--replace", `${source}:/site/current`, rig.addressOf(1));
  await rig.stop(1);
  renameSync(rig.path("versions"), rig.path("lost"));
  mkdirSync(rig.path("versions"));
  await rig.start(1);
  await until("the version is back", () => existsSync(`${rig.rootOf(1)}/current/file`));
});
