/** Lifecycle of the cluster key: generation, installation on a running server, rotation and loss. */
import { readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.181");
});
afterAll(() => rig.close());

const FINGERPRINT = /^SHA256:[A-Za-z0-9+/]{43}\n$/;
const runServerCommand = (...args: readonly string[]): Promise<ProcessResult> =>
  spawnProcess([process.execPath, SERVER_PROGRAM, ...args]).ended;
const keyFileOf = (server: number): string => join(rig.configOf(server), "cluster.key");

/** Runs `keygen` to create or extend a key file, and returns the fingerprint of the new key. */
async function keygen(file: string, ...more: readonly string[]): Promise<string> {
  const { status, stdout } = await runServerCommand("keygen", file, ...more);
  expect([status, stdout]).toEqual([0, expect.stringMatching(FINGERPRINT)]);
  return stdout.trim();
}

/** Returns the lines about the mode and the cluster key from the output of `--check-config`. */
async function checkConfig(server: number, ...more: readonly string[]): Promise<readonly string[]> {
  const { status, stdout } = await spawnProcess([...rig.commandOf(server), "--check-config", ...more]).ended;
  expect(status).toBe(0);
  return stdout.split("\n").filter((line) => /^(mode|cluster key) /.test(line));
}

/** Returns the server's `security_changed` log events, each as `MODE FINGERPRINT...`. */
function securityChangesOf(server: number): readonly string[] {
  const lines = rig.logOf(server).split("\n");
  return lines
    .filter((line) => line.includes('"event":"security_changed"'))
    .map((line) => JSON.parse(line) as { readonly mode: string; readonly keys: string })
    .map(({ mode, keys }) => `${mode} ${keys}`);
}

test("keygen creates a private key file, appends a key with --add, and never overwrites a file", async () => {
  const file = rig.path("new.key");
  const first = await keygen(file);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const before = readFileSync(file, "utf8");
  const again = await runServerCommand("keygen", file);
  expect(again).toMatchObject({ status: 74, stdout: "", stderr: expect.stringContaining("already exists") });
  expect(readFileSync(file, "utf8")).toBe(before);

  writeFileSync(file, `# of Berlin\n${before}`);
  const second = await keygen(file, "--add");
  const lines = readFileSync(file, "utf8").trimEnd().split("\n");
  expect(lines.map((line) => line.split(" ").at(-1))).toEqual(["Berlin", first, second]);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const missing = await runServerCommand("keygen", "--add", rig.path("missing.key"));
  expect(missing).toMatchObject({ status: 78, stderr: expect.stringContaining("no such file") });
});

test("`ciruela-server token` prints the token derived from the first cluster key, even after a second key is added", async () => {
  rig.configure(1, [1]);
  const missing = await runServerCommand("token", "-c", rig.configOf(1));
  expect(missing).toMatchObject({
    status: 78,
    stdout: "",
    stderr: expect.stringContaining("cluster.key:1:1"),
  });
  await keygen(keyFileOf(1));
  const before = await runServerCommand("token", "-c", rig.configOf(1));
  expect(before).toMatchObject({ status: 0, stdout: expect.stringMatching(/^[\w-]{43}\n$/), stderr: "" });
  await keygen(keyFileOf(1), "--add");
  expect(await runServerCommand("-c", rig.configOf(1), "token")).toEqual(before);
});

test("a server picks up new and rotated cluster keys while running, but refuses to restart once its key file is deleted", async () => {
  rig.configure(2, [2]);
  await rig.start(2);
  expect(await checkConfig(2)).toEqual(["mode open"]);
  const one = await keygen(keyFileOf(2));
  await until("the server has loaded the key", () => securityChangesOf(2).length === 1);
  const two = await keygen(keyFileOf(2), "--add");
  await until("the server has loaded both keys", () => securityChangesOf(2).length === 2);
  const [first = "", second = ""] = readFileSync(keyFileOf(2), "utf8").split("\n");
  writeFileSync(keyFileOf(2), `${second}\n${first}\n`);
  await until("the server uses the new key", () => securityChangesOf(2).length === 3);
  writeFileSync(keyFileOf(2), `${second}\n`);
  await until("the server has only the new key", () => securityChangesOf(2).length === 4);
  expect(securityChangesOf(2)).toEqual([
    `closed ${one}`,
    `closed ${one} ${two}`,
    `closed ${two} ${one}`,
    `closed ${two}`,
  ]);

  renameSync(keyFileOf(2), rig.path("away.key"));
  await until("the loss is reported", () => rig.logOf(2).includes('"event":"cluster_key_kept"'));
  expect(securityChangesOf(2)).toHaveLength(4);
  expect(await rig.stop(2)).toBe(0);
  expect(await spawnProcess(rig.commandOf(2)).ended).toMatchObject({
    status: 78,
    stderr: expect.stringMatching(
      /cluster\.key:1:1: no such file, but this server was last in closed mode: .*mode: open/,
    ),
  });
  await rig.start(2, "--mode", "open");
  expect(await checkConfig(2)).toEqual(["mode open"]);
  expect(await rig.stop(2)).toBe(0);
}); // The test runs about a dozen processes in sequence.

test("applies `mode: closed` on reload, and stays closed when the setting is removed", async () => {
  rig.configure(3, [3]);
  const id = await keygen(keyFileOf(3));
  const settings = join(rig.configOf(3), "server.yaml");
  writeFileSync(settings, "mode: open\n");
  await rig.start(3);
  writeFileSync(settings, "mode: closed\n");
  process.kill(rig.pidOf(3), "SIGHUP");
  await until("the server is closed", () => securityChangesOf(3).length === 1);
  expect(securityChangesOf(3)).toEqual([`closed ${id}`]);
  expect(await rig.stop(3)).toBe(0);
  rmSync(settings);
  expect(await checkConfig(3)).toEqual(["mode closed", `cluster key ${id}`]);
  writeFileSync(settings, "mode: mixed\n");
  expect(await checkConfig(3)).toEqual(["mode mixed", `cluster key ${id}`]);
}); // The test runs about a dozen processes in sequence.
