/**
 * Tests the read-only commands `ls`, `cat`, `get` and `status` against real servers.
 *
 * @module-tag portable
 * @module-tag ci
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { newKeyPair } from "../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let source: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.28");
  rig.configure(1, [1, 2, 3], { alone: {} });
  await rig.startAll(3);
  source = rig.path("source");
  mkdirSync(`${source}/sub/empty`, { recursive: true });
  writeFileSync(`${source}/data.json`, `{"rate": 1}\n`);
  writeFileSync(`${source}/none`, "");
  writeFileSync(`${source}/run`, "#!/bin/sh\n", { mode: 0o755 });
  chmodSync(`${source}/run`, 0o755);
  writeFileSync(`${source}/sub/large`, randomBytes(3_000_000));
  symlinkSync("../data.json", `${source}/sub/link`);
  writeFileSync(Buffer.concat([Buffer.from(`${source}/sub/odd`), Buffer.from([0xff])]), "odd");
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

const client = (...argv: readonly string[]): Promise<ProcessResult> => rig.client(argv);
const dir = ["-d", "/site/current"];

test("ls lists all entries and the signing key, or only the entry given with -f", async () => {
  const ended = await client("ls", ...dir, "-i", rig.keyFile, rig.addressOf(2));
  expect(ended).toMatchObject({ status: 0 });
  expect(ended.stdout.replace(/ +/g, " ").split("\n")).toEqual([
    "d /",
    "f 12 /data.json",
    "f 0 /none",
    "x 10 /run",
    "d /sub",
    "f 3000000 /sub/large",
    "l /sub/link -> ../data.json",
    "f 3 /sub/odd\\xff",
    "d /sub/empty",
    "",
  ]);
  expect(ended.stderr).toMatch(/^\/site\/current: [0-9a-f]{64}, signed 20\S+ by ssh-ed25519 \S+, from /);
  const part = parseJsonRows(await client("ls", ...dir, "-f", "/sub/link", "--json", rig.addressOf(2)));
  expect(part).toMatchObject([
    { type: "image", signers: [] },
    { type: "entry", kind: "link", path: "/sub/link", target: "../data.json" },
    { type: "result", status: 0 },
  ]);
});

test("cat prints text and binary files unchanged", async () => {
  expect(await client("cat", ...dir, "-f", "/data.json", rig.addressOf(3))).toMatchObject({
    status: 0,
    stdout: `{"rate": 1}\n`,
  });
  const large = parseJsonRows(await client("cat", ...dir, "-f", "/sub/large", "--json", rig.addressOf(3)));
  expect(
    Buffer.from(String(large[1]?.["base64"]), "base64").equals(readFileSync(`${source}/sub/large`)),
  ).toBe(true);
});

test("`get` downloads an exact copy of an image, and refuses to overwrite an existing directory", async () => {
  const out = rig.path("fetched");
  const ended = await client("get", ...dir, "-o", out, rig.addressOf(1));
  expect(ended).toMatchObject({ status: 0, stdout: expect.stringMatching(/ 9 entries/) });
  expect(digestTree(out).digest).toBe(digestTree(source).digest);
  expect(readdirSync(rig.directory).filter((name) => name.startsWith(".tmp"))).toEqual([]);
  const again = await client("get", ...dir, "-o", out, rig.addressOf(1));
  expect(again).toMatchObject({ status: 74, stderr: expect.stringMatching(/already exists/) });
});

test("status discovers all servers and lists their images with the signing times", async () => {
  const ended = await client("status", ...dir, "--json", rig.addressOf(1));
  expect(ended.status).toBe(0);
  const servers = parseJsonRows(ended).filter(({ type }) => type === "server");
  expect(new Set(servers.map(({ hostname }) => hostname))).toEqual(new Set(["n1", "n2", "n3"]));
  expect(servers.length).toBe(3);
  expect(new Set(servers.map(({ image }) => image)).size).toBe(1);
  for (const each of servers) {
    const signed = expect.stringMatching(/^20/) as unknown;
    expect(each).toMatchObject({ state: "complete", path: "/site/current", since: signed, signed });
  }
  const base = await client("status", "-d", "/site", rig.addressOf(1));
  expect(base.stdout.match(/ \/site\/current {2}[0-9a-f]{64} {2}complete {2}signed 20\S+\n/g)?.length).toBe(
    3,
  );
  expect(await client("status", "-d", "/site/absent", rig.addressOf(1))).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(/n1 \(\S+\) {2}absent/),
  });
});

test("`ls` reads a path from a peer when the server on the command line does not have it, and fails when no server does", {
  tags: "full",
}, async () => {
  const sent = await rig.sync("--replace", `${source}:/alone/x`, rig.addressOf(1));
  expect(sent, sent.stderr).toMatchObject({ status: 0 });
  const ended = await client("ls", "-d", "/alone/x", "--json", rig.addressOf(2));
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(parseJsonRows(ended)[0]).toMatchObject({
    type: "image",
    address: `${rig.addressOf(1)}:${rig.port}`,
  });
  const absent = await client("ls", "-d", "/alone/absent", rig.addressOf(2));
  expect(absent).toMatchObject({ status: 66, stdout: "" });
  expect(absent.stderr).toContain("none of the servers queried has a version at this path");
  expect(absent.stderr).toContain("`ciruela status -d PATH`");
  const status = await client("status", "-d", "/alone/x", rig.addressOf(2));
  expect(status.stdout).toMatch(/n1 \(\S+\) {2}\/alone\/x .* complete/);
  const audit = parseJsonRows(await client("audit", "-d", "/alone/x", "--json", rig.addressOf(1)));
  const images = audit.filter(({ type }) => type === "server").map(({ image }) => image !== null);
  expect(images, "audit reports an image only for the server that has it").toEqual([true, false, false]);
});

test("`get` and `sync` print an error instead of crashing when the working directory has been deleted", {
  tags: "full",
}, async () => {
  const runInDeletedDirectory = (argv: readonly string[]) => {
    const directory = rig.path("away");
    const enter = `mkdir ${directory} && cd ${directory} && rmdir ${directory}`;
    const child = spawn("sh", ["-c", `${enter} && ${rig.commandLine(argv)}`], { env: rig.environment() });
    return collectOutput(child);
  };
  const get = await runInDeletedDirectory(["get", ...dir, "-o", "x", rig.addressOf(1)]);
  expect(get).toMatchObject({ status: 74, stderr: expect.stringMatching(/^error: .* cannot be created/) });
  const sync = await runInDeletedDirectory(rig.signed("sync", "--replace", ".:/site/away", rig.addressOf(1)));
  expect(sync).toMatchObject({ status: 1, stderr: expect.stringMatching(/"\.": no such directory/) });
  expect(existsSync(`${rig.rootOf(1)}/away`)).toBe(false);
});

describe("error messages and exit statuses of read commands", () => {
  test.each([
    [["ls", "-d", "/site/absent", "HOST"], 66, /nothing_there/],
    [["cat", "-d", "/site/current", "-f", "/no", "HOST"], 66, /no_such_file/],
    [["cat", "-d", "/site/current", "-f", "/sub", "HOST"], 66, /is_a_directory/],
    [["ls", "-d", "/site/current", "127.0.28.99"], 69, /unreachable/],
    [["status", "127.0.28.99"], 69, /unreachable/],
    [["ls", "-d", "/site", "HOST"], 64, /at least two/],
    [["ls", "HOST"], 64, /--dir/],
    [["ls", "-d", "/site/current"], 64, /no server/],
    [["ls", "-d", "/site/current", "--trusted-keys", "/no/such", "HOST"], 78, /cannot be read/],
  ])(
    "the read command %j prints an error and exits with status %i",
    { tags: "full" },
    async (args, status, expectedError) => {
      const argv = args.map((word) => (word === "HOST" ? rig.addressOf(1) : word));
      const ended = await client(...argv);
      expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
      const objects = parseJsonRows(await client(...argv, "--json"));
      expect(objects.at(-1)).toMatchObject({
        type: "result",
        status,
        message: expect.stringMatching(expectedError),
      });
    },
  );

  test("get --trusted-keys fails when none of the trusted keys signed the image", async () => {
    const own = rig.path("own.pub");
    writeFileSync(own, `${rig.publicKey}\n`);
    const other = rig.path("other.pub");
    writeFileSync(other, newKeyPair().public);
    const get = (keys: string, to: string) =>
      client("get", ...dir, "--trusted-keys", keys, "-o", rig.path(to), rig.addressOf(1));
    expect(await get(own, "trusted")).toMatchObject({ status: 0 });
    expect(await get(other, "distrusted")).toMatchObject({
      status: 65,
      stderr: expect.stringMatching(/not_signed/),
    });
    expect(existsSync(rig.path("distrusted"))).toBe(false);
  });
});

test("get shows a progress bar in a terminal and erases it when it finishes", {
  tags: "full",
}, async () => {
  const argv = ["get", ...dir, "-o", rig.path("shown"), rig.addressOf(1)];
  const { status, stdout } = await collectOutput(rig.spawnAtTerminal(argv, { TERM: "xterm", NO_COLOR: "1" }));
  expect(status).toBe(0);
  expect(stdout).toMatch(/\r\/site\/current \[#+\] 100% (\d\.\d MiB) of \1/);
  expect(stdout.slice(stdout.lastIndexOf("100%"))).toContain("\r\u001b[K");
});
