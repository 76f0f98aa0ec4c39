/** A real server with a versions directory: hooks, a locked version, the warning about added files, and the conversion. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, lstatSync, mkdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

test("hooks and a locking program get real paths that outlive a deployment, and a restart converts the layout", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.131");
  onTestFinished(() => rig.close());
  rig.configure(1, [1]);
  const [versions, log, current] = [rig.path("versions"), rig.path("log"), `${rig.rootOf(1)}/current`];
  mkdirSync(versions);
  const hook = `[${rig.script(`echo "$CIRUELA_EVENT $CIRUELA_DIR $(cat file)" >> ${log}`)}]`;
  const settings = `directories: {site: {versions-directory: ${versions}, check: ${hook}, after: ${hook}}}\n`;
  writeFileSync(`${rig.configOf(1)}/server.yaml`, settings);
  await rig.start(1, "--keep-replaced", "2s");
  async function deploy(file: string) {
    const source = writeFileTree(rig.path("source"), { file });
    const { status, stderr } = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
    expect(status, stderr).toBe(0);
    return { real: realpathSync(current), stderr };
  }

  const first = await deploy("1");
  expect(readFileSync(log, "utf8")).toBe(`check ${first.real} 1\nafter ${first.real} 1\n`);
  const program = spawn("flock", ["-s", ".", "sh", "-c", "echo locked; read line"], { cwd: current });
  onTestFinished(() => void program.stdin.end());
  await once(program.stdout, "data");
  const second = await deploy("2");
  writeFileSync(`${current}/photo.jpg`, "");
  expect((await deploy("3")).stderr).toMatch(
    /^warning: a program had added .photo\.jpg. to \/site\/current on /m,
  );
  await until("the unlocked version is deleted", () => !existsSync(second.real));
  expect(readFileSync(`${first.real}/file`, "utf8")).toBe("1");
  program.stdin.end();
  await until("the released version is deleted", () => !existsSync(first.real));

  await rig.stop(1);
  writeFileSync(`${rig.configOf(1)}/server.yaml`, "keep-versions: 0\n");
  await rig.start(1);
  expect(lstatSync(current).isDirectory()).toBe(true);
  expect(await rig.page(1)).toMatchObject({ problems: [] });
});

test("the warning about added files names each server that loses different ones", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.139");
  onTestFinished(() => rig.close());
  for (const server of [1, 2, 3]) rig.configure(server, [1, 2, 3]);
  await rig.startAll(3);
  async function deploy(file: string) {
    const source = writeFileTree(rig.path("source"), { file });
    return rig.sync("--confirm", "all", "--replace", `${source}:/site/current`, rig.addressOf(1));
  }

  await deploy("1");
  for (const [at, name] of ["cache", "cache", "photo"].entries())
    writeFileSync(`${rig.rootOf(at + 1)}/current/${name}`, "");
  expect((await deploy("2")).stderr.match(/had added \S+/g)?.toSorted()).toEqual([
    'had added "cache"',
    'had added "photo"',
  ]);
});

test("an unchanged build warns about the added files that its repair removes, in both layouts", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.141");
  onTestFinished(() => rig.close());
  for (const server of [1, 2, 3]) rig.configure(server, [1, 2, 3]);
  mkdirSync(rig.path("versions"));
  const settings = `directories: {site: {versions-directory: ${rig.path("versions")}}}\n`;
  writeFileSync(`${rig.configOf(2)}/server.yaml`, settings);
  await rig.startAll(3);
  const source = writeFileTree(rig.path("source"), { file: "1", "lib/code": "2" });
  async function deploy() {
    const { stderr } = await rig.sync(
      "--confirm",
      "all",
      "--replace",
      `${source}:/site/current`,
      rig.addressOf(1),
    );
    return stderr.match(/had added \S+/g)?.toSorted() ?? [];
  }

  await deploy();
  const added = ["cache", "lib/__pycache__", "node_modules"];
  for (const [at, name] of added.entries()) mkdirSync(`${rig.rootOf(at + 1)}/current/${name}`);
  expect(await deploy()).toEqual(added.map((name) => `had added "${name}"`));
  expect(await deploy()).toEqual([]);
});

test("doctor advises deleting a foreign tree only after `after` has succeeded for a later real path", async () => {
  await build();
  const rig = await ClusterRig.create("127.66.142");
  onTestFinished(() => rig.close());
  rig.configure(1, [1]);
  const [versions, outage] = [rig.path("versions"), rig.path("outage")];
  mkdirSync(versions);
  const hook = rig.script(`[ ! -e ${outage} ]`);
  const settings = `directories: {site: {versions-directory: ${versions}, after: [${hook}]}}\n`;
  writeFileSync(`${rig.configOf(1)}/server.yaml`, settings);
  await rig.start(1);
  const deploy = (file: string) =>
    rig.sync("--replace", `${writeFileTree(rig.path("source"), { file })}:/site/current`, rig.addressOf(1));
  const doctor = async () => (await rig.client(rig.signed("doctor", rig.addressOf(1)))).stdout;
  const hasProblem = async (code: string) => (await rig.page(1)).problems.some((each) => each.code === code);

  await deploy("1");
  const real = realpathSync(`${rig.rootOf(1)}/current`);
  mkdirSync(`${real}/node_modules`);
  writeFileSync(outage, "");
  expect((await deploy("1")).stderr).toContain('had added "node_modules"');
  for (const isRestarted of [false, true]) {
    if (isRestarted) await rig.stop(1).then(() => rig.start(1));
    const report = await doctor();
    expect(report).toContain(`are kept in ${real}, from which a service may still be running`);
    expect(report).not.toMatch(/delete|moved/);
  }

  rmSync(outage);
  await deploy("2");
  await until("the tree is released", () => hasProblem("foreign_files_kept"));
  expect(await doctor()).toContain("delete it once no program runs from it");
  rmSync(real, { recursive: true });
  await until("the problem ends", async () => !(await hasProblem("foreign_files_kept")));
});
