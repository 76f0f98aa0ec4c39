/** Changes the configuration of a running server, sends SIGHUP, and checks the externally visible result. */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { spawn } from "node:child_process";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../../support/rig/server-config.ts";
import { ANY_TIME } from "../../../support/rig/timestamp-matcher.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.52");
});
afterAll(() => rig.close());

const yaml = (server: number, key: string): string => rig.path(`server-${server}/config/configs/${key}.yaml`);
const reload = (server: number): void => void process.kill(rig.pidOf(server), "SIGHUP");
const page = async <T>(server: number, path: string): Promise<T> => (await rig.page(server, path)) as T;
const keysOf = async (server: number): Promise<readonly string[]> =>
  Object.keys(await page<object>(server, "/configs/"));
const NOT_CONFIGURED = "the server has no configuration for this base directory";
type Problem = { readonly about: string; readonly what: string };
const problemsOf = async (server: number): Promise<readonly Problem[]> =>
  (await page<{ problems: readonly Problem[] }>(server, "/status/")).problems;

/** Adds the base directory `/late` to a server's configuration. */
function addLateDirectory(server: number): void {
  mkdirSync(rig.rootOf(server, "late"), { recursive: true });
  const text = readFileSync(yaml(server, "site"), "utf8");
  writeFileSync(yaml(server, "late"), text.replace(rig.rootOf(server), rig.rootOf(server, "late")));
}

function createSource(name: string, bytes = 100_000): string {
  mkdirSync(rig.path(name), { recursive: true });
  writeFileSync(rig.path(name, "file"), Buffer.alloc(bytes, name));
  return rig.path(name);
}

test("adds, changes and removes base directories without a restart, and restores a re-added one from disk", async () => {
  for (const each of [1, 2]) rig.configure(each, [1, 2]);
  await Promise.all([rig.start(1), rig.start(2)]);
  const upload = (modeFlag: string, name: string, path: string) =>
    rig.sync(modeFlag, `${createSource(name)}:${path}`, rig.addressOf(1));
  expect((await upload("--replace", "one", "/late/x")).stderr).toContain(NOT_CONFIGURED);

  for (const each of [1, 2]) addLateDirectory(each);
  for (const each of [1, 2]) reload(each);
  for (const each of [1, 2])
    await until("the new base directory is served", async () => (await keysOf(each)).includes("late"));
  expect((await upload("--replace", "one", "/late/x")).status).toBe(0);
  const file = rig.rootOf(2, "late/x/file");
  await until("both servers have the image", () => existsSync(file));

  for (const each of [1, 2])
    writeFileSync(
      yaml(each, "late"),
      readFileSync(yaml(each, "late"), "utf8").replace("only: false", "only: true"),
    );
  for (const each of [1, 2]) reload(each);
  await until("the base directory is append-only", async () =>
    JSON.stringify(await rig.page(1, "/configs/")).includes('"late":{"append_only":true'),
  );
  expect((await upload("--replace", "two", "/late/x")).stderr).toContain(
    "is append-only, so its versions cannot be replaced",
  );

  renameSync(yaml(1, "late"), rig.path("late.yaml"));
  reload(1);
  await until("the base directory is removed", async () => !(await keysOf(1)).includes("late"));
  expect(await rig.page(1, "/base-dirs/")).not.toHaveProperty("/late");
  expect(readFileSync(rig.rootOf(1, "late/x/file")).length).toBe(100_000); // The files stay on disk.
  renameSync(rig.path("late.yaml"), yaml(1, "late"));
  reload(1);
  await until(
    "the base directory is restored",
    async () => "/late" in (await page<object>(1, "/base-dirs/")),
  );
  expect(await rig.page(1, "/list-dir/late")).toMatchObject({ x: {} });
  expect(await rig.bytesOf(1, "fetched")).toBe(100_000);
});

test("a reload keeps the old configuration when one file is invalid, and reports the error until the file is corrected", async () => {
  rig.configure(3, [3]);
  await rig.start(3);
  addLateDirectory(3);
  const validYaml = readFileSync(yaml(3, "site"), "utf8");
  writeFileSync(yaml(3, "site"), validYaml.replace("num-levels: 1", "num-levels: none"));
  reload(3);
  await until("the error is logged", () => rig.logOf(3).includes("configuration_kept"));
  const [problem, ...more] = await problemsOf(3);
  expect(problem).toEqual({
    about: "configuration",
    code: "config_file",
    fields: { detail: problem?.what },
    since: ANY_TIME,
    what: expect.stringContaining("site.yaml:3:13: "),
  });
  expect(more).toEqual([]);
  expect(await keysOf(3)).toEqual(["site"]); // The valid `late` file is not applied either.
  writeFileSync(yaml(3, "site"), validYaml);
  reload(3);
  await until("both are served", async () => (await keysOf(3)).length === 2);
  expect(await problemsOf(3)).toEqual([]);
});

test("a reload that removes a base directory aborts its download, notifies the client and deletes the stage", async () => {
  rig.configure(4, [4]);
  addLateDirectory(4);
  await rig.start(4);
  const from = createSource("large", 200_000_000);
  const ended = rig.sync("--append", `${from}:/late/x`, rig.addressOf(4));
  const names = (): readonly string[] => readdirSync(rig.rootOf(4, "late"));
  await until("the stage exists", () => names().some((name) => name.startsWith(".tmp.")));
  rmSync(yaml(4, "late"));
  reload(4);
  const { status, stderr } = await ended;
  expect([status, stderr]).toEqual([3, expect.stringContaining(NOT_CONFIGURED)]);
  await until("the stage is deleted", () => names().length === 0);
  const left = readdirSync(rig.path("server-4/db/signatures/late"));
  expect(left).toEqual([]);
  expect(rig.logOf(4)).toContain('"reason":"no_config"');
});

test("starts when a configured upload key is missing, and reports a problem until the key file exists", async () => {
  rig.configure(5, [5], { site: { more: "upload-keys: [robot]\n" } });
  await rig.start(5);
  await until("the missing key is reported", async () => (await problemsOf(5)).length === 1);
  expect(await problemsOf(5)).toMatchObject([{ about: "upload-keys of site" }]);
  expect(rig.logOf(5)).toContain("missing key file keys/robot.key");
  const own = ["-c", rig.path("server-5/config"), "--override-machine-id", "f".repeat(32)];
  const check = () =>
    collectOutput(
      spawn(process.execPath, [SERVER_PROGRAM, ...own, "--host", "127.0.0.1", "--check-config"], {
        stdio: ["ignore", "pipe", "pipe"],
      }),
    );
  expect(await check()).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(/: starts, but: .*site\.yaml:4: key "robot" not found/),
    stderr: expect.stringContaining('site.yaml:4:15: key "robot" not found: '),
  });
  const directory = rig.path("server-5/config/keys");
  mkdirSync(directory);
  writeFileSync(`${directory}/robot.key`, `${rig.publicKey}\n`);
  await until("the key is loaded", async () => (await problemsOf(5)).length === 0);
  expect((await check()).status).toBe(0);
});

test("keeps its images, peers and keys when the configuration directory disappears", async () => {
  rig.configure(6, [6]);
  await rig.start(6);
  const upload = (name: string) => rig.sync("--replace", `${createSource(name)}:/site/x`, rig.addressOf(6));
  expect((await upload("before")).status).toBe(0);
  const directory = rig.path("server-6/config");
  renameSync(directory, `${directory}.away`);
  await until("the missing directory is reported", async () => (await problemsOf(6)).length === 2);
  reload(6);
  await until("the reload is refused", () => rig.logOf(6).includes("configuration_kept"));
  expect((await problemsOf(6)).map(({ about }) => about)).toContain("configuration");
  expect(await rig.page(6)).toMatchObject({ images: 1, peers: { listed: 1 } });
  expect((await upload("meanwhile")).status).toBe(0);
  renameSync(`${directory}.away`, directory);
  reload(6);
  await until("the problems are resolved", async () => (await problemsOf(6)).length === 0);
});

test("a starting server applies a reload requested by SIGHUP, and does not open the Node debugger on SIGUSR1", async () => {
  rig.configure(8, [8]);
  const starting = rig.start(8);
  const catchesSighup = () =>
    /^SigCgt:\s*\w*[13579bdf]$/m.test(readFileSync(`/proc/${rig.pidOf(8)}/status`, "utf8"));
  await until("the server has a SIGHUP handler", catchesSighup);
  addLateDirectory(8);
  reload(8);
  await starting;
  await until("the new directory is served", async () => (await keysOf(8)).includes("late"));
  for (const signal of ["SIGUSR1", "SIGUSR2"] as const) process.kill(rig.pidOf(8), signal);
  expect(await keysOf(8)).toContain("late");
  expect(await rig.stop(8)).toBe(0);
  // Check last, because Node prints this message asynchronously from another thread.
  expect(rig.logOf(8)).not.toContain("Debugger");
});
