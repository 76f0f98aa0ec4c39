/**
 * Runs the client as a real process against real servers, and checks its output and exit status.
 *
 * @module-tag full
 */
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer, type Server } from "node:net";
import { newKeyPair } from "../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { afterAll, beforeAll, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, type Environment, until } from "../../../support/rig/child-processes.ts";
import { parseJsonResult, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";

let rig: ClusterRig;
let source: string;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.66");
  for (const each of [1, 2]) rig.configure(each, [1, 2], { once: { appendOnly: true }, lost: {} });
  await Promise.all([rig.start(1), rig.start(2)]);
  source = rig.path("source");
  mkdirSync(`${source}/sub`, { recursive: true });
  writeFileSync(`${source}/sub/file`, "content");
  host = rig.addressOf(1);
});
afterAll(() => rig.close());

/** Runs the client to completion. The rig's key is used only if the arguments name it. */
const runClient = (args: readonly string[], environment: Environment = {}) => rig.client(args, environment);

function newKey(name: string): { readonly file: string; readonly text: string; readonly publicKey: string } {
  const keys = newKeyPair();
  const file = rig.path(name);
  writeFileSync(file, keys.private, { mode: 0o600 });
  return { file, text: keys.private, publicKey: keys.public.trim() };
}

/** Starts a TCP listener that counts incoming connections, so that a test can check that there were none. */
async function startCountingListener(): Promise<{
  readonly server: Server;
  readonly port: number;
  readonly count: () => number;
}> {
  let count = 0;
  const server = createServer((socket) => {
    count += 1;
    socket.destroy();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const address = server.address();
  return { server, port: typeof address === "object" ? (address?.port ?? 0) : 0, count: () => count };
}

test("prints help and the version to stdout, and a hint to stderr when no command is given", async () => {
  const [help, version, none] = await Promise.all([
    runClient(["sync", "--help"]),
    runClient(["--version"]),
    runClient([]),
  ]);
  expect(help).toMatchObject({ status: 0, stdout: expect.stringContaining("--replace"), stderr: "" });
  expect(version).toMatchObject({ status: 0, stdout: expect.stringMatching(/^[0-9]+\.[0-9]+\.[0-9]+.*\n$/) });
  expect(none).toMatchObject({ status: 0, stdout: "", stderr: expect.stringContaining("--help") });
});

test("the client prints one error line and exits without connecting when its arguments are invalid", async () => {
  const { server, port, count } = await startCountingListener();
  const key = newKey("some-key").file;
  const to = `127.0.0.1:${port}`;
  const invalidCommands: readonly (readonly [number, RegExp, readonly string[]])[] = [
    [2, /unknown option/, ["sync", "--wrong", to]],
    [2, /no server/, ["sync", "--replace", `${source}:/site/x`]],
    [2, /not a valid host/, ["sync", "--replace", `${source}:/site/x`, "not/a/host"]],
    [1, /needs at least two components/, ["sync", "--replace", `${source}:/site`, to]],
    [1, /"\."\s+or "\.\."/, ["sync", "--replace", `${source}:/site/../etc`, to]],
    [1, /is the root directory/, ["sync", "--replace", `${source}:/`, to]],
    [2, /no such file/, ["sync", "-i", rig.path("absent"), "--replace", `${source}:/site/x`, to]],
    [2, /variable ABSENT: not set/, ["sync", "-k", "ABSENT", "--replace", `${source}:/site/x`, to]],
    [1, /no such directory/, ["sync", "-i", key, "--replace", `${rig.path("absent")}:/site/x`, to]],
    [1, /not a directory/, ["sync", "-i", key, "--replace", `${key}:/site/x`, to]],
    [
      1,
      /no such directory/,
      ["sync", "-i", key, "--append", `${source}:/site/x`, "--append", "absent:/site/y", to],
    ],
  ];
  for (const [status, message, args] of invalidCommands) {
    const run = await runClient(args);
    expect(run, args.join(" ")).toMatchObject({ status, stdout: "" });
    const errors = run.stderr.split("\n").filter((line) => line.startsWith("error: "));
    expect(errors, args.join(" ")).toEqual([expect.stringMatching(message)]);
    const [command = "", ...rest] = args;
    const objects = parseJsonRows(await runClient([command, "--json", ...rest]));
    expect(objects.at(-2), args.join(" ")).toMatchObject({
      type: "error",
      message: expect.stringMatching(message),
    });
    expect(objects.at(-1)).toMatchObject({ type: "result", ok: false, status });
  }
  server.close();
  expect(count()).toBe(0);
});

test("the client loads signing keys from the default locations, unless options name specific keys", async () => {
  const home = rig.path("home");
  for (const each of [".ssh", ".ciruela"]) mkdirSync(`${home}/${each}`, { recursive: true });
  const variable = newKey("variable");
  const first = newKey("home/.ssh/id_ed25519");
  const second = newKey("home/.ssh/id_ciruela");
  const third = newKey("home/.ciruela/id_ed25519");
  const listKeys = async (options: readonly string[], environment: Environment) => {
    const args = ["--port", "1", "sync", ...options, "-t", "1ms", "--append", `${source}:/site/keys`, host];
    const { stderr } = await runClient(args, { HOME: home, ...environment });
    return Array.from(stderr.matchAll(/^ {2}(ssh-ed25519 \S+)$/gm), ([, key]) => key);
  };
  const all = [variable, first, second, third].map(({ publicKey }) => publicKey);
  expect(await listKeys([], { CIRUELA_KEY: variable.text })).toEqual(all);
  expect(await listKeys([], {})).toEqual(all.slice(1));
  expect(await listKeys(["-k", "V", "-i", third.file], { V: first.text })).toEqual([
    third.publicKey,
    first.publicKey,
  ]);
  // An encrypted key in a default location fails locally, instead of causing a confusing rejection by the server.
  execFileSync("ssh-keygen", ["-q", "-p", "-a", "1", "-P", "", "-N", "x", "-f", second.file]);
  const run = await runClient(["sync", "--append", `${source}:/site/keys`, host], { HOME: home });
  expect(run).toMatchObject({ status: 2, stderr: expect.stringContaining("protected by a passphrase") });
});

test("`sync` uploads to both servers and prints only the 'safe to disconnect' line to stdout", async () => {
  const run = await rig.sync("--replace", `${source}:/site/lines`, host);
  expect(run.status, run.stderr).toBe(0);
  expect(run.stdout).toMatch(/^safe to disconnect: [0-9]+ servers hold all blocks of [0-9a-f]{64}\n$/);
  const [, names = ""] =
    /^Upload to 127\.0\.66\.1:\/site\/lines: fetched from (.*) in [0-9.]+s$/m.exec(run.stderr) ?? [];
  // Each server appears with its address, and also with its host name if the client has learnt it.
  const ports = [1, 2].map((each) => `${rig.addressOf(each)}:${rig.port}`);
  const addresses = names.split(", ").map((name) => name.replace(/^n[12] \((.*)\)$/, "$1"));
  expect(addresses.toSorted()).toEqual(ports);
  const expectedDigest = digestTree(source).digest;
  for (const each of [1, 2]) expect(digestTree(`${rig.rootOf(each)}/lines`).digest).toBe(expectedDigest);
});

test("`sync --json` prints JSON objects that each have a type field, with the result object last", async () => {
  const objects = parseJsonRows(await rig.sync("--json", "--replace", `${source}:/site/json`, host));
  const { image } = objects[0] ?? {};
  expect(objects[0]).toMatchObject({
    type: "scan",
    image: expect.stringMatching(/^[0-9a-f]{64}$/),
    bytes: 7,
  });
  const subject = { cluster: host, path: "/site/json", image };
  const objectsOfType = (type: string) => objects.filter((object) => object["type"] === type);
  expect(objectsOfType("accepted")[0]).toMatchObject({
    ...subject,
    host: expect.stringMatching(/^127\.0\.66\.[12]:/),
  });
  const machines = objectsOfType("received").map((object) => object["machine_id"]);
  expect(new Set(machines)).toEqual(new Set([`${"0".repeat(31)}1`, `${"0".repeat(31)}2`]));
  expect(objectsOfType("safe")[0]).toMatchObject({ ...subject, servers: 1 });
  expect(objects.at(-1)).toMatchObject({ type: "result", ok: true, status: 0, ...subject });
});

test("`sync` exits with status 3 and prints the rejection reason when all servers reject the upload", async () => {
  const unknownKey = newKey("unknown");
  await rig.sync("--append", `${source}:/once/there`, host);
  const other = rig.path("other");
  mkdirSync(other, { recursive: true });
  writeFileSync(`${other}/file`, "another content");
  const id = "0".repeat(64);
  const refusals: readonly (readonly [string, readonly string[]])[] = [
    ["no_config", ["-i", rig.keyFile, "--append", `${source}:/nowhere/x`]],
    ["config_level_mismatch", ["-i", rig.keyFile, "--append", `${source}:/site/too/deep`]],
    ["signature_mismatch", ["-i", unknownKey.file, "--append", `${source}:/site/unknown`]],
    ["already_exists", ["-i", rig.keyFile, "--append", `${other}:/once/there`]],
    ["dir_is_append_only", ["-i", rig.keyFile, "--replace", `${other}:/once/there`]],
    ["replace_doesnt_match_index", ["-i", rig.keyFile, "--replace", `${other}:/site/lines:${id}`]],
  ];
  for (const [reason, options] of refusals) {
    const run = await runClient(["sync", ...options, host]);
    expect(run.status, reason).toBe(3);
    expect(run.stderr).toContain("some hosts rejected the download"); // not a deadline error
    // A conditional replace is offered to both servers at once, and the line names the first that responds.
    const servers = reason === "replace_doesnt_match_index" ? [host, rig.addressOf(2)] : [host];
    const line = run.stderr
      .split("\n")
      .filter((each) =>
        servers.some((server) => each.includes(`rejected by ${server}:${rig.port}: ${reason}: `)),
      );
    expect(line, run.stderr).toHaveLength(1);
    if (reason === "signature_mismatch")
      expect(line[0]).toContain(unknownKey.publicKey.split(" ", 2).join(" "));
    expect(run.stdout).toBe("");
  }
  expect(existsSync(`${rig.rootOf(1)}/unknown`)).toBe(false);
  expect(digestTree(`${rig.rootOf(1, "once")}/there`).digest).toBe(digestTree(source).digest);
  const weak = await rig.sync("--append-weak", `${other}:/once/there`, host);
  expect(weak, weak.stderr).toMatchObject({ status: 0, stdout: "" });
});

test("`sync` tells the user to create the base directory when it is missing on the servers", async () => {
  for (const each of [1, 2]) rmSync(rig.rootOf(each, "lost"), { recursive: true });
  const run = await rig.sync("--replace", `${source}:/lost/x`, host);
  expect(run.status).toBe(3);
  expect(run.stderr).toMatch(/ by \S+: missing: the base directory does not exist on the server; create it/);
});

test("`sync` fails quickly and names the servers when none is reachable", async () => {
  const run = await runClient([
    "--port",
    "1",
    "sync",
    "-i",
    rig.keyFile,
    "--append",
    `${source}:/site/x`,
    host,
  ]);
  expect(run).toMatchObject({ status: 3, stdout: "" });
  expect(run.stderr).toContain(`cannot connect to ${host}:1`);
  expect(run.stderr).toContain("no host can be reached"); // not a deadline error
});

test("`sync` with two uploads completes one when the other fails, and reports a partial result", async () => {
  const args = ["--json", "--append", `${source}:/nowhere/x`, "--replace", `${source}:/site/partly`, host];
  const result = parseJsonResult(await rig.sync(...args));
  expect(result).toMatchObject({ type: "result", status: 3, ok: false, partial: true });
  expect(result["uploads"]).toMatchObject([
    { path: "/nowhere/x", ok: false },
    { path: "/site/partly", ok: true },
  ]);
});

test("`sync` completes the upload when the process reading its stdout closes the pipe", async () => {
  const client = rig.spawnClient(rig.signed("sync", "--json", "--replace", `${source}:/site/pipe`, host));
  client.stdout?.destroy();
  const run = await collectOutput(client);
  expect(run).toMatchObject({ status: 0, stderr: "" });
  expect(digestTree(`${rig.rootOf(1)}/pipe`).digest).toBe(digestTree(source).digest);
});

test("the servers finish the upload when the client is killed after the safe-to-disconnect line", async () => {
  const large = rig.path("large");
  mkdirSync(large);
  for (let each = 0; each < 200; each++) writeFileSync(`${large}/${each}`, Buffer.alloc(100_000, `${each} `));
  const client = rig.spawnClient(rig.signed("sync", "--replace", `${large}:/site/large`, host));
  const exited = collectOutput(client);
  client.stdout?.once("data", () => client.kill("SIGKILL"));
  expect((await exited).stdout).toMatch(/^safe to disconnect: /);
  const expectedDigest = digestTree(large).digest;
  for (const each of [1, 2]) {
    const root = `${rig.rootOf(each)}/large`;
    await until(
      `server ${each} has it`,
      () => existsSync(root) && digestTree(root).digest === expectedDigest,
    );
  }
});

test.each([
  ["SIGINT", 130],
  ["SIGTERM", 143],
  ["SIGHUP", 129],
] as const)(
  "%s makes `sync` exit with status %d and report the interruption while it waits for an unresponsive server",
  async (signal, status) => {
    // This server accepts connections but never responds.
    const silent = createServer((socket) => void socket.resume().on("error", () => {}));
    await new Promise<void>((done) => silent.listen(rig.port, rig.addressOf(9), done));
    for (const json of [false, true]) {
      const options = [...(json ? ["--json"] : []), "--append", `${source}:/site/x`];
      const client = rig.spawnClient(rig.signed("sync", ...options, rig.addressOf(9)));
      const exited = collectOutput(client);
      const startupOutput = json ? client.stdout : client.stderr;
      await new Promise<void>((done) =>
        startupOutput?.on("data", (bytes: Buffer) => /Done|scan/.test(String(bytes)) && done()),
      );
      client.kill(signal);
      const run = await exited;
      expect(run.status).toBe(status);
      if (json)
        expect(parseJsonRows(run).at(-1)).toMatchObject({ type: "result", status, reason: "interrupted" });
      else expect(run.stderr).toContain(`${signal}: `);
    }
    for (const [args, stderr] of [
      [
        ["get", "-o", rig.path("never")],
        "error: /site/x: stopped: the command was stopped before everything was read; run it again\n",
      ],
      [["ls"], ""],
    ] as const) {
      const connected = new Promise((done) => silent.once("connection", done));
      const client = rig.spawnClient([...args, "-d", "/site/x", rig.addressOf(9)]);
      const exited = collectOutput(client);
      await connected;
      client.kill(signal);
      expect(await exited).toMatchObject({ status, stderr });
    }
    await new Promise((done) => silent.close(done));
  },
);

/** Runs the client with V8 coverage, and returns the npm packages whose code was executed. */
function executedPackages(...args: readonly string[]): readonly string[] {
  const coverageDirectory = mkdtempSync(join(tmpdir(), "ciruela-loaded-"));
  const { status } = spawnSync(process.execPath, [CLIENT_PROGRAM, ...args], {
    env: { ...process.env, NODE_V8_COVERAGE: coverageDirectory },
  });
  expect(status).toBe(0);
  type FunctionCoverage = {
    readonly functionName: string;
    readonly ranges: readonly { readonly count: number }[];
  };
  // The bundle wraps each package in a function whose name contains the package's path.
  const loaded = readdirSync(coverageDirectory).flatMap((name) => {
    const { result } = JSON.parse(readFileSync(join(coverageDirectory, name), "utf8")) as {
      result: { functions: readonly FunctionCoverage[] }[];
    };
    const executed = result
      .flatMap(({ functions }) => functions)
      .filter(({ ranges }) => ranges[0]?.count !== 0);
    return executed.flatMap(
      (each) => /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(each.functionName)?.[1] ?? [],
    );
  });
  rmSync(coverageDirectory, { recursive: true });
  return [...new Set(loaded)];
}

test("`ciruela --help` loads no npm package except commander", () => {
  expect(executedPackages("--help")).toEqual(["commander"]);
  expect(executedPackages("sync", "--help")).toEqual(["commander"]);
});

test("loading all command modules does not load the WebSocket or hashing packages", () => {
  expect(
    executedPackages("completion", "bash").filter((name) => name === "ws" || name === "hash-wasm"),
  ).toEqual([]);
});
