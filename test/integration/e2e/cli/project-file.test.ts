/** Runs `ciruela init`, and commands without a host, against a closed cluster: directly and through an HTTP proxy. */
import { spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, type Environment } from "../../../support/rig/child-processes.ts";
import { configureClosedMode, TEST_CLUSTER_KEY } from "../../../support/rig/closed-mode.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";
import { type ConnectProxy, startConnectProxy } from "../../../support/rig/connect-proxy.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

const OPEN_SERVER = 4;
let rig: ClusterRig;
let proxy: ConnectProxy;
let project: string;
let hosts: readonly string[];

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.226");
  for (const each of [1, 2, 3]) {
    rig.configure(each, [1, 2, 3]);
    configureClosedMode(rig.configOf(each));
  }
  rig.configure(OPEN_SERVER, []);
  writeFileTree(rig.configOf(OPEN_SERVER), { "server.yaml": "keep-versions: 1\n" });
  await rig.startAll(4);
  proxy = await startConnectProxy(rig, "deploy:p@ss");
  project = writeFileTree(rig.path("project"), { "build/index.html": "one" });
  hosts = [1, 2, 3].map((each) => `${rig.addressOf(each)}:${rig.port}`);
});
afterAll(async () => {
  proxy.close();
  await rig.close();
});

function run(args: readonly string[], environment: Environment = {}, cwd = project) {
  const env = rig.environment(environment);
  return collectOutput(spawn(process.execPath, [CLIENT_PROGRAM, ...args], { cwd, env }));
}

const proxyVariable = (): Environment => ({ CIRUELA_PROXY: `http://deploy:p%40ss@${proxy.address}` });
const deployedOn = (server: number): string =>
  readFileSync(join(rig.rootOf(server), "current/index.html"), "utf8");

test("init writes a target once, and never changes it", async () => {
  const args = ["init", "-s", "build", "-i", rig.keyFile, "--cluster", TEST_CLUSTER_KEY.id, ...hosts];
  expect(await run(args)).toMatchObject({ status: 0, stderr: "" });
  const text = readFileSync(join(project, "ciruela.yaml"), "utf8");
  expect(text).toContain("confirm: majority");
  const [same, different] = await Promise.all([
    run([...args, "--json"]),
    run([...args, "-d", "/site/other"]),
  ]);
  expect(parseJsonRows(same)).toMatchObject([{ type: "target", changed: false }, { status: 0 }]);
  expect(different).toMatchObject({ status: 78, stderr: expect.stringContaining("(destination)") });
  expect(readFileSync(join(project, "ciruela.yaml"), "utf8")).toBe(text);
});

test("init warns if it finds no assets of the project's framework", async () => {
  const files = { "package.json": '{"dependencies": {"vite": "7"}}', "dist/main.js": "" };
  const { stderr } = await run(
    ["init", "-s", "dist", ...hosts],
    {},
    writeFileTree(rig.path("unhashed"), files),
  );
  expect(stderr).toContain("the target retains nothing, because no hashed assets of Vite were found");
});

test("commands mention the project file when they hide or ignore it", async () => {
  const inner = writeFileTree(join(project, "inner"), { ".env": "SECRET=1" });
  const outputs = await Promise.all([
    run(["init", "-i", rig.keyFile, ...hosts], {}, inner),
    run(["status", `${rig.addressOf(9)}:${rig.port}`]),
    run(["sync", "--dry-run", "--replace", "inner:/site/current", "-i", rig.keyFile, ...hosts]),
  ]);
  expect(outputs.map(({ stderr }) => stderr)).toEqual([
    expect.stringContaining('use the new file, not "../ciruela.yaml"'),
    expect.stringContaining("was read as a host"),
    expect.stringContaining("the exclusions in ciruela.yaml apply only if you use --target"),
  ]);
});

test("sync deploys through a proxy that allows only one server of a cluster, or that resolves its name", async () => {
  const args = ["-i", rig.keyFile, "--replace", "build:/site/current", "--confirm", "all"];
  const [closed, open] = await Promise.all(
    [hosts[0] ?? "", `server${OPEN_SERVER}.invalid:${rig.port}`].map((host) =>
      run(["sync", ...args, host], proxyVariable()),
    ),
  );
  expect([closed, open]).toMatchObject([{ status: 0 }, { status: 0 }]);
  expect([1, 2, 3, 4].map(deployedOn)).toEqual(["one", "one", "one", "one"]);
  expect(proxy.requested).toContain(hosts[1]); // Discovered servers are not contacted directly either.
});

test("rollback finds sensitive files through a proxy that is slow to open tunnels", async () => {
  const common = ["-i", rig.keyFile, `server${OPEN_SERVER}.invalid:${rig.port}`];
  for (const name of [".env", "index.html"]) {
    const source = writeFileTree(rig.path(`with${name}`), { [name]: "text" });
    await run(
      ["sync", "--replace", `${source}:/site/slow`, "--exclude", "!.env", ...common],
      proxyVariable(),
    );
  }
  const slow = await startConnectProxy(rig, "a:b", 3_100);
  onTestFinished(() => slow.close());
  const ended = await rig.client([
    "rollback",
    "--dry-run",
    "-d",
    "/site/slow",
    "--proxy",
    `a:b@${slow.address}`,
    ...common,
  ]);
  expect(ended.stderr).toContain('would publish environment settings ("/.env")');
  expect(ended.status).toBe(3);
});

test("a failed connection names the proxy's reason, or the option if HTTPS_PROXY is set", async () => {
  const list = ["ls", "-d", "/site/current"];
  const results = await Promise.all([
    run([...list, "--proxy", `deploy:wrong@${proxy.address}`, `server1.invalid:${rig.port}`]),
    run([...list, "server1.invalid:1"], proxyVariable()),
    run([...list, `${rig.addressOf(9)}:${rig.port}`], { HTTPS_PROXY: proxy.address }),
    run([...list, "--proxy", "socks5://deploy:wrong@proxy", "web1"]),
  ]);
  expect(results.map(({ stderr }) => stderr)).toEqual([
    expect.stringContaining(`the proxy http://${proxy.address} rejected the credentials (HTTP 407)`),
    expect.stringContaining("forbids connections to server1.invalid:1 (HTTP 403)"),
    expect.stringContaining('add --proxy "$HTTPS_PROXY"'),
    expect.stringContaining("must start with http://, https:// or ssh://"),
  ]);
  expect(JSON.stringify(results)).not.toMatch(/wrong|p%40ss|p@ss/);
});

test("the last line of `doctor` names a proxy that rejects the password", async () => {
  const { stdout } = await run(["doctor", "--proxy", `deploy:wrong@${proxy.address}`, ...hosts]);
  expect(stdout).toMatch(/\nFound .*: the proxy .*\(HTTP 407\).*\n$/);
});

test("the project file cannot override a remembered fingerprint", async () => {
  const remembered = `${hosts.join(",")} SHA256:${"A".repeat(43)}\n`;
  const XDG_CONFIG_HOME = writeFileTree(rig.path("config"), { "ciruela/known_clusters": remembered });
  const ended = await run(["ls", "--json", "-t", EXPIRING_DEADLINE], { XDG_CONFIG_HOME });
  expect(parseJsonResult(ended)).toMatchObject({
    reason: "other_cluster_key",
    message: expect.stringContaining("known_clusters"),
  });
  expect(ended.status).not.toBe(0);
  expect(readFileSync(join(XDG_CONFIG_HOME, "ciruela/known_clusters"), "utf8")).toBe(remembered);
});

test("sync and patch leave out the same excluded files", async () => {
  const files = ["build", "more"].flatMap((top) =>
    [".env", "a.map", "b", "c"].map((name) => `${top}/${name}`),
  );
  writeFileTree(project, {
    ".ciruelaignore": "*.map\r\n",
    ...Object.fromEntries(files.map((name) => [name, ""])),
  });
  for (const command of [["sync"], ["patch", "--put", "more:/more"]])
    expect(await run([...command, "--exclude", "b"])).toMatchObject({ status: 0 });
  const deployed = readdirSync(join(rig.rootOf(2), "current"), { recursive: true, encoding: "utf8" });
  expect(deployed.toSorted()).toEqual(["c", "index.html", "more", "more/c"]);
});

test("status counts the paths that the target hides, and --all shows them", async () => {
  expect(await run(["sync", "-d", "/site/preview"])).toMatchObject({ status: 0 });
  const [plain, concise, all, named] = await Promise.all([
    run(["status"]),
    run(["status", "--concise"]),
    run(["status", "--all"]),
    run(["status", "-d", "/site/current"]),
  ]);
  const note =
    "1 other path is not shown, because the target selects /site/current: use --all to show every path";
  expect(plain.stdout).not.toContain("/site/preview");
  expect(plain.stderr).toContain(`note: ${note}\n`);
  expect(concise.stdout).toContain(`Note: ${note}.\n`);
  expect(all.stdout).toMatch(/\/site\/current[^]*\/site\/preview/);
  expect(all.stderr + named.stderr).not.toContain("not shown");
});

test("history does not count a host that is down and in no peers.txt", async () => {
  const retired = `${rig.addressOf(9)}:${rig.port}`;
  const { stdout, stderr } = await run([
    "history",
    "-i",
    rig.keyFile,
    "-d",
    "/site/current",
    ...hosts,
    retired,
  ]);
  expect(stdout, stderr).toContain("on 3 of 3 servers");
});

test("a change in the directory of another target refuses, asks in a terminal, or warns without the setting", async () => {
  const sites = writeFileTree(rig.path("sites"), {
    "www/dist/index.html": "www",
    "docs/dist/index.html": "docs",
  });
  const [docs, file] = [join(sites, "docs"), join(sites, "ciruela.yaml")];
  const common = ["-i", rig.keyFile, `${rig.addressOf(OPEN_SERVER)}:${rig.port}`];
  for (const name of ["www", "docs"])
    await run(["init", "--target", name, "-s", `${name}/dist`, "-d", `/site/${name}`, ...common], {}, sites);
  const deployed = () => ["docs", "www"].filter((name) => existsSync(join(rig.rootOf(OPEN_SERVER), name)));

  const refused = await run(["sync", "--json"], {}, docs);
  expect(parseJsonResult(refused)).toMatchObject({ status: 2, reason: "ambiguous_target" });
  const script = spawn("script", ["-qec", rig.commandLine(["sync", "--plain"]), "/dev/null"], {
    cwd: docs,
    env: rig.environment(),
  });
  expect(await collectOutput(script)).toMatchObject({ status: 2 });
  expect(deployed()).toEqual([]);

  const terminal = spawn("script", ["-qec", rig.commandLine(["sync"]), "/dev/null"], {
    cwd: docs,
    env: rig.environment(),
  });
  terminal.stdin.write("1\n");
  expect(await collectOutput(terminal)).toMatchObject({
    status: 0,
    stdout: expect.stringContaining("1. docs: /site/docs"),
  });
  expect(deployed()).toEqual(["docs"]);

  writeFileSync(file, readFileSync(file, "utf8").replaceAll(/.*on-ambiguity.*\n/g, ""));
  expect(await run(["sync"], {}, docs)).toMatchObject({
    status: 0,
    stderr: expect.stringContaining("warning: this directory belongs to the target docs"),
  });
  expect(deployed()).toEqual(["docs", "www"]);
});

test("sync succeeds and names the first host of the target when that server is down", async () => {
  await rig.stop(1);
  writeFileSync(join(project, "build/index.html"), "two");
  const ended = await run(["sync"], {}, join(project, "build"));
  expect(ended.status).toBe(0);
  expect(ended.stderr).toContain(`Using the target production from ../ciruela.yaml: ${hosts.join(", ")}.`);
  expect(ended.stderr).toMatch(new RegExp(`^missing: .*${rig.addressOf(1)}`, "m"));
  expect([2, 3].map(deployedOn)).toEqual(["two", "two"]);
});
