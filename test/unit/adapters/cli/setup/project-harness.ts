/** Runs all of `ciruela setup` with real project files and in-memory hosts. Each test starts with a cluster of three servers. */
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, vi } from "vitest";
import { parse } from "yaml";
import { promptOf } from "../../../../../adapters/cli/session/editor-and-prompts.ts";
import { parseHostArgument } from "../../../../../adapters/cli/setup/host-argument.ts";
import { runSetup } from "../../../../../adapters/cli/setup/run-setup.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { resetWorld, VERSION, world } from "./fake-hosts.ts";

vi.mock("../../../../../adapters/cli/setup/remote-shell.ts", async (original) => ({
  ...(await original()),
  RemoteShell: (await import("./fake-hosts.ts")).FakeShell,
}));
vi.mock("../../../../../adapters/cli/session/editor-and-prompts.ts", { spy: true });
vi.mock("../../../../../adapters/cli/setup/ssh-settings.ts", () => ({
  sshSettingOf: () => Promise.resolve(null),
}));
vi.mock("../../../../../adapters/cli/setup/final-check.ts", () => ({
  checkCluster: () => Promise.resolve(0),
}));
vi.mock("../../../../../adapters/cli/setup/programs.ts", async (original) => ({
  ...(await original()),
  findPrograms: () => [],
}));
vi.mock("../../../../../adapters/cli/setup/cluster-queries.ts", () => ({
  fetchSignedPaths: () => Promise.resolve(null),
  findOwnKeys: () => Promise.resolve(world.ownKeys),
  fetchRevokedPaths: () => Promise.resolve([]),
  awaitRemoval: () => Promise.resolve(true),
}));
vi.mock("../../../../../adapters/net/proxy/tunnel.ts", () => ({
  openTcpConnection: () => Promise.resolve({ destroy() {} }),
}));
vi.mock("node:dns/promises", () => ({ lookup: () => Promise.resolve({}) }));
// A pause ends at once, and a timeout, which has a value, never does.
vi.mock("node:timers/promises", () => ({
  setTimeout: (_, value) => (value === undefined ? Promise.resolve() : new Promise(() => {})),
}));

export const DIRECTORY = "ciruela-clusters/production";
export const HOSTS = ["root@web1", "admin@web2", "root@web3"];
export const FLAGS = "directory: /srv/ciruela/flags\nappend-only: false\nnum-levels: 1\n";
export const [CI, OPS, EXTRA] = ["ci", "ops", "extra"].map((name) => `${newKeyPair(name).public}\n`);
const START = process.cwd();
export let root;

export const web = (n) => world.hosts.get(`web${n}`);
export const onServers = (name, numbers = [1, 2, 3]) => numbers.map((n) => web(n).read(name));
export const holders = (line) =>
  [1, 2, 3, 4, 5].filter((n) => web(n).read("master.key")?.includes(`\n${line}`));
export const snapshot = () => JSON.stringify(Array.from(world.hosts.values(), ({ files }) => [...files]));
export const read = (name) => readFileSync(join(DIRECTORY, name), "utf8");
export const target = () => parse(readFileSync("ciruela.yaml", "utf8")).targets.production;
export const clusterKeys = (n) =>
  web(n)
    .read("cluster.key")
    .trim()
    .split("\n")
    .map((line) => line.split(" ")[2]);
export const peers = (n) =>
  web(n)
    .read("peers.txt")
    .match(/^web\d/gm)
    .join();
export const append = (name, text) => edit(name, (old) => old + text);
export const remove = (name, text) => edit(name, (old) => old.replace(text, ""));
export const clone = (name) => cpSync(".", join(root, name), { recursive: true });

export function edit(name, change) {
  const file = join(DIRECTORY, name);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, change(existsSync(file) ? read(name) : ""));
}

export function enter(name) {
  mkdirSync(join(root, name), { recursive: true });
  process.chdir(join(root, name));
}

export async function setup({ hosts = [], ...options } = {}) {
  const result = { stdout: "", stderr: "", reasons: [] };
  const reporter = {
    data: (line) => (result.stdout += line === null ? "" : `${line}\n`),
    note: (line) => (result.stderr += `${line}\n`),
    error: (reason, message) => (result.reasons.push(reason), reporter.note(message)),
  };
  const unset = { name: null, source: null, path: null, identity: null, token: null, metricsToken: null };
  const defaults = {
    ...unset,
    port: 24783,
    deployKeyFiles: [],
    programFiles: [],
    upgrades: true,
    waitMs: 1,
    json: true,
  };
  const command = { ...defaults, ...options, hosts: hosts.map((each) => parseHostArgument(each).value) };
  const status = await runSetup(command, { reporter, version: VERSION });
  return { ...result, status };
}

export async function succeed(options = { yes: true }) {
  const result = await setup(options);
  expect(result.status, result.stderr).toBe(0);
  return result;
}

export async function expectRefusal(options, reason, message) {
  const before = snapshot();
  const result = await setup(options);
  expect(result.stderr).toMatch(message);
  expect(result.reasons[0]).toBe(reason);
  expect(snapshot()).toBe(before);
  return result;
}

export async function createCluster() {
  process.chdir(root);
  for (const name of ["own", "other"]) rmSync(name, { recursive: true, force: true });
  resetWorld();
  enter("own");
  await succeed({ hosts: HOSTS, deployKeyFiles: [join(root, "keys.pub")] });
}

/** Turns the cluster into one that was set up by hand. */
export function forgetDirectory() {
  rmSync("ciruela-clusters", { recursive: true });
  for (const { files } of world.hosts.values())
    for (const name of [".applied", ".applied.json"]) files.delete(`/etc/ciruela/${name}`);
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "ciruela-setup-"));
  for (const name of ["HOME", "XDG_CONFIG_HOME"]) vi.stubEnv(name, root);
  vi.stubEnv("SSH_AUTH_SOCK", "");
  writeFileSync(join(root, "keys.pub"), CI + OPS);
  return createCluster();
});

afterEach(() => {
  process.chdir(START);
  vi.unstubAllEnvs();
  rmSync(root, { recursive: true });
});

/** Gives the next run a terminal, at which the user answers one question. */
export function answer(isYes) {
  const prompt = vi.fn(() => Promise.resolve(isYes));
  vi.stubEnv("CI", "");
  vi.mocked(promptOf).mockReturnValueOnce(prompt);
  return prompt;
}
