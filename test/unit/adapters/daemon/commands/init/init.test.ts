/**
 * Tests `ciruela-server init` on real directories. `test/system/packaging/setup.system.ts` starts servers with its output.
 *
 * @module-tag ci
 */
import { execFileSync } from "node:child_process";
import {
  appendFileSync,
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { newClusterKey } from "../../../../../../adapters/crypto/auth/cluster-key.ts";
import { newKeyPair } from "../../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { type InitResult, runInit } from "../../../../../../adapters/daemon/commands/init/init.ts";
import { parseServerOptions } from "../../../../../../adapters/daemon/config/command-line/server-options.ts";
import { readClusterKeys } from "../../../../../../adapters/daemon/config/credentials/cluster-key-file.ts";
import { loadConfigDirectory } from "../../../../../../adapters/daemon/config/load-config.ts";

const KEY = newKeyPair("deploy@ci");
const SERVERS = ["web1", "web2", "web3"];
let home = "";
const at = (...parts: readonly string[]): string => join(home, ...parts);

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "ciruela-init-"));
  writeFileSync(at("key.pub"), `${KEY.public}\n`);
});
afterEach(() => rmSync(home, { recursive: true }));

async function init(...more: readonly string[]): Promise<Omit<InitResult, "exit"> & { exit: number }> {
  const key = more.includes("--deploy-key") ? [] : ["--deploy-key", at("key.pub")];
  const args = ["init", "-c", at("etc"), ...key, ...more];
  const command = parseServerOptions(args, { version: "1", machineIdFile: at("none") });
  if (command.kind === "stop") return { out: "", err: command.text, exit: command.exit };
  if (command.kind !== "init") throw new Error(`parsed as ${command.kind}`);
  return runInit(command);
}

/** Creates the configuration that the Debian package installs, by running the line of its script that writes `server.yaml`. */
function installPackage(): void {
  cpSync("packaging/etc", at("etc"), { recursive: true });
  const [line = ""] = /printf .*keep-versions.*/.exec(readFileSync("packaging/deb/postinst", "utf8")) ?? [];
  execFileSync("sh", ["-c", `settings=$1; ${line}`, "sh", at("etc/server.yaml")]);
}

/** Returns the content, inode and mode of every file under the test's directory. */
function snapshot(): readonly unknown[] {
  return readdirSync(home, { recursive: true, encoding: "utf8" })
    .toSorted()
    .map((name) => {
      const stat = statSync(at(name));
      return [name, stat.ino, stat.mode, stat.isFile() ? readFileSync(at(name), "latin1") : null];
    });
}

function expectClosedCluster(fingerprint: string): void {
  expect(loadConfigDirectory(at("etc"), at("db"))).toMatchObject({
    ok: true,
    warnings: [],
    toleratedProblems: [],
    security: { mode: "closed" },
    config: {
      peers: SERVERS.map((text) => ({ text })),
      directories: [{ key: "site", root: "/srv/ciruela/site", appendOnly: false, numLevels: 1 }],
      keys: { master: [expect.any(String)] },
      settings: { everywhere: { keepVersions: 5 } },
    },
  });
  expect(readFileSync(at("etc/master.key"), "utf8")).toContain(`\n${KEY.public.trim()}\n`);
  expect(readClusterKeys(at("etc"))).toMatchObject({ value: [{ id: fingerprint.trim() }], warnings: [] });
}

test.each([
  ["a missing directory", () => {}],
  ["the defaults of the Debian package", installPackage],
  ["the defaults of the npm package", () => cpSync("packaging/etc", at("etc"), { recursive: true })],
])("turns %s into a closed cluster, and a second run changes nothing", async (_, prepare) => {
  prepare();
  const first = await init(...SERVERS);
  expect(first).toMatchObject({ exit: 0, out: expect.stringMatching(/^SHA256:\S{43}\n$/) });
  expect(first.err).toContain(`ciruela init --cluster ${first.out.trim()} `);
  expectClosedCluster(first.out);
  expect(readFileSync(at("etc/peers.txt"), "utf8")).not.toContain("example.org");
  const before = snapshot();
  const second = await init("WEB3,web2", "web1");
  expect(second).toMatchObject({
    exit: 0,
    out: first.out,
    err: expect.stringContaining("Nothing was changed"),
  });
  expect(snapshot()).toEqual(before);
});

test("makes the files readable by the server's user whatever the umask, and keeps the cluster key private", async () => {
  const umask = process.umask(0o077);
  onTestFinished(() => void process.umask(umask));
  const local = ["--db-dir", at("db"), "--directory", at("data/a: #b")];
  expect(await init(...local, ...SERVERS)).toMatchObject({ exit: 0 });
  const names = ["etc", "etc/configs", "etc/peers.txt", "etc/cluster.key", "data", "data/a: #b", "db"];
  const modes = names.map((name) => (statSync(at(name)).mode & 0o777).toString(8));
  expect(modes).toEqual(["755", "755", "644", "600", "755", "755", "750"]);
  expect(loadConfigDirectory(at("etc"), at("db"))).toMatchObject({
    config: { directories: [{ root: at("data/a: #b") }] },
  });
});

test("the printed command copies only the configuration, and keeps the mode of the server's directory", async () => {
  mkdirSync(at("etc/keys"), { recursive: true });
  chmodSync(at("etc"), 0o700);
  chmodSync(at("etc/keys"), 0o755);
  for (const name of ["id_deploy", "keys/deploy.key"]) writeFileSync(at("etc", name), KEY.private);
  writeFileSync(at("etc/keys/ci.key"), KEY.public, { mode: 0o600 });
  mkdirSync(at("server"), { mode: 0o755 });
  const before = statSync(at("server")).mode;
  const { err } = await init(...SERVERS);
  const [copy = ""] = /tar -c.*/.exec(err) ?? [];
  execFileSync("sh", ["-c", copy.replace("ssh root@SERVER ", "").replace(/\/etc\/ciruela$/, at("server"))]);
  expect(statSync(at("server")).mode).toBe(before);
  expect(readdirSync(at("server"), { recursive: true, encoding: "utf8" }).toSorted().join(" ")).toBe(
    "cluster.key configs configs/site.yaml keys keys/ci.key master.key peers.txt server.yaml",
  );
  expect(err).toContain("chown ciruela /etc/ciruela/cluster.key /etc/ciruela/keys/ci.key\n");
});

test("warns once about each directory that the server's user cannot enter", async () => {
  await init(...SERVERS); // Only root could give a new cluster key to another user.
  chmodSync(at("etc/cluster.key"), 0o604);
  const denied = async () => {
    const { err } = await init("--user", "24783", ...SERVERS);
    return [...err.matchAll(/warning: (.*):1:1: its owner and mode deny/g)].map(([, path]) => path);
  };
  expect(await denied()).toEqual([home]);
  chmodSync(home, 0o711);
  expect(await denied()).toEqual([]);
  chmodSync(at("etc/configs"), 0o700);
  expect(await denied()).toEqual([at("etc/configs")]);
});

test("keeps the operator's comments in a list that has no entries yet", async () => {
  installPackage();
  appendFileSync(at("etc/peers.txt"), "# Managed by the platform team");
  expectClosedCluster((await init(...SERVERS)).out);
  expect(readFileSync(at("etc/peers.txt"), "utf8")).toContain("# Managed by the platform team\nweb1\n");
});

test("completes an interrupted run with the cluster key that it had written", async () => {
  installPackage();
  const { line, id } = newClusterKey();
  writeFileSync(at("etc/cluster.key"), line, { mode: 0o600 });
  expect(await init(...SERVERS)).toMatchObject({ exit: 0, out: `${id}\n` });
  expectClosedCluster(id);
});

test("uses the key of --cluster-key, and reads a deploy key that was saved with CRLF and a byte order mark", async () => {
  const { line, id } = newClusterKey();
  writeFileSync(at("given.key"), line);
  writeFileSync(at("key.pub"), `\ufeff${KEY.public.trim()}\r\n`);
  expect(await init("--cluster-key", at("given.key"), ...SERVERS)).toMatchObject({ exit: 0 });
  expectClosedCluster(id);
});

const otherKey = (): readonly string[] => {
  writeFileSync(at("other.pub"), newKeyPair("other").public);
  return ["--deploy-key", at("other.pub"), ...SERVERS];
};
const otherClusterKey = (): readonly string[] => {
  writeFileSync(at("other.key"), newClusterKey().line);
  return ["--cluster-key", at("other.key"), ...SERVERS];
};
const lostClusterKey = (): readonly string[] => {
  rmSync(at("etc/cluster.key"));
  return SERVERS;
};

test.each([
  ["other servers", () => ["web1", "web2"], "peers.txt:1:1: already lists other servers"],
  ["another deploy key", otherKey, "master.key:1:1: already lists other deploy keys"],
  ["another cluster key", otherClusterKey, "cluster.key:1:1: already holds the key"],
  ["a lost cluster key", lostClusterKey, "a new key would cut it off"],
  ["another directory", () => ["--directory", at("data"), ...SERVERS], "already stores /site"],
  ["another number of versions", () => ["--keep-versions", "9", ...SERVERS], "already keeps 5 versions"],
])("refuses to change a configured cluster when it is run with %s", async (_, prepare, message) => {
  await init(...SERVERS);
  const args = prepare();
  const before = snapshot();
  expect(await init(...args)).toEqual({ exit: 78, out: "", err: expect.stringContaining(message) });
  expect(snapshot()).toEqual(before);
});

const keyFile = (text: string) => (): readonly string[] => {
  writeFileSync(at("key.pub"), text);
  return SERVERS;
};
const editedServerFile = (): readonly string[] => {
  appendFileSync(at("etc/server.yaml"), "mode: open\n");
  return SERVERS;
};

test.each([
  ["a private key", keyFile(KEY.private), 78, "this is a private key"],
  ["an empty key file", keyFile(""), 78, "contains no valid public key"],
  ["an expired key", keyFile(`expiry-time="20200101Z" ${KEY.public}`), 78, "contains no valid public key"],
  ["a damaged key", keyFile("ssh-ed25519 AAAA\n"), 78, "key.pub:1:"],
  ["a missing key file", () => ["--deploy-key", at("none"), "web1"], 78, "no such file"],
  ["an open server", editedServerFile, 78, "sets mode: open"],
  ["too many versions", () => ["--keep-versions", "101", "web1"], 78, "keep-versions"],
  ["data among the configuration", () => ["--directory", at("etc/data"), "web1"], 78, "is inside the config"],
  ["a URL", () => ["https://web1"], 64, "found the URL"],
  ["a key file among the servers", () => ["ci.pub", "web1"], 64, "--deploy-key before each"],
  ["a path as the name", () => ["--name", "../x", "web1"], 64, "Use one name"],
  ["an unknown user", () => ["--user", "no-such-user", "web1"], 64, "there is no user"],
  ["no server", () => [], 64, "Try ciruela-server init --help"],
])("rejects %s and writes nothing", async (_, prepare, exit, message) => {
  installPackage();
  const args = prepare();
  const before = snapshot();
  expect(await init(...args)).toEqual({ exit, out: "", err: expect.stringContaining(message) });
  expect(snapshot()).toEqual(before);
});

test("leaves no files behind if the data directory cannot be created", async () => {
  mkdirSync(at("db"));
  const result = await init("--db-dir", at("db"), "--directory", at("key.pub/site"), ...SERVERS);
  expect(result).toMatchObject({ exit: 74, err: expect.stringContaining("cannot be written (ENOTDIR)") });
  expect(existsSync(at("etc"))).toBe(false);
});
