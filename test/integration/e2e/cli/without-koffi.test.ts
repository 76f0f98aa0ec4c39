/**
 * Runs every client command with koffi hidden, against an ordinary server. The Vitest project `portable` adds the detailed
 * tests of the commands that use the local disk most.
 */
import { execFileSync, spawn } from "node:child_process";
import { chmodSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { COMMANDS, findCommandName } from "../../../../adapters/cli/command-list.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, type ProcessResult, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_WITHOUT_KOFFI, SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

const DEST = "/site/current";

let rig: ClusterRig;
let tree = "";
const commandsRun = new Set<string | undefined>();

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.66.4");
  rig.configure(1, [1]);
  writeFileSync(join(rig.configOf(1), "server.yaml"), "keep-versions: 3\n");
  await rig.start(1);
  tree = writeFileTree(rig.path("tree"), { "año/page": "one", "bin/run": "#!/bin/sh\n", "bin/notes": "" });
  chmodSync(join(tree, "bin/run"), 0o755);
  symlinkSync("año/page", join(tree, "link"));
});
afterAll(() => rig.close());

function start(words: readonly string[], variables = {}) {
  commandsRun.add(findCommandName(words));
  const env = rig.environment({
    CIRUELA_KEY: rig.key.privateText,
    CIRUELA_EDITOR: "sed -i s/put/edited/",
    ...variables,
  });
  const port = words.includes("--port") ? [] : ["--port", String(rig.port)];
  const args = [CLIENT_WITHOUT_KOFFI, ...port, ...words];
  return spawn(process.execPath, args, { cwd: rig.directory, env });
}

async function run(...words: readonly string[]): Promise<ProcessResult> {
  const result = await collectOutput(start(words));
  expect(result, result.stderr + result.stdout).toMatchObject({ status: 0 });
  return result;
}

const host = (): string => rig.addressOf(1);
const deployed = (name: string): string => join(rig.rootOf(1), "current", name);
const imageOf = (result: ProcessResult): unknown =>
  parseJsonRows(result).find((row) => "image" in row)?.["image"];

test("sync computes the same image ID as with the native adapter, and get downloads an equal tree", async () => {
  const portable = await run("sync", "--json", "--replace", `tree:${DEST}`, host());
  const native = execFileSync(
    process.execPath,
    [
      join(SERVER_PROGRAM, "../../cli/main.js"),
      "--port",
      String(rig.port),
      "sync",
      "--json",
      "--dry-run",
      "--replace",
      `${tree}:${DEST}`,
      host(),
    ],
    { env: rig.environment(), encoding: "utf8" },
  );
  expect(native).toContain(`"image":"${String(imageOf(portable))}"`);
  await run("get", "-d", DEST, "-o", "copy", host());
  execFileSync("diff", ["-r", "--no-dereference", tree, rig.path("copy")]);
  expect(statSync(rig.path("copy/bin/run")).mode & 0o777).toBe(0o755);
});

test("upload, history, diff, rollback, release and audit work", async () => {
  writeFileTree(tree, { "año/page": "two" });
  await run("upload", "--replace", "-d", "tree", `${host()}:${DEST}`);
  const [history, diff] = await Promise.all([
    run("history", "--json", "-d", DEST, host()),
    collectOutput(start(["diff", "-d", DEST, host()])),
  ]);
  expect(parseJsonRows(history).filter((row) => "image" in row)).toHaveLength(2);
  expect(diff.stdout).toContain("/año/page");
  await run("rollback", "-d", DEST, host());
  expect(readFileSync(deployed("link"), "utf8")).toBe("one");
  const [release] = await Promise.all([
    collectOutput(start(["release", "stop", "--json", "-d", DEST, host()])),
    run("audit", "-d", DEST, "--local", "copy", host()),
  ]);
  expect(release.stdout).toMatch(/no rollout|nothing/);
});

test("approve, promote and delete work", async () => {
  await Promise.all([
    run("approve", "-d", "/site/promoted", "--delete", host()),
    run("promote", "--from", DEST, "--to", "/site/promoted", host()),
  ]);
  expect((await run("delete", "-d", "/site/promoted", host())).stdout).toContain("Deleted /site/promoted");
});

test("put-file, edit and patch change files, which ls, cat and status then show", async () => {
  const local = writeFileTree(rig.path("local"), { file: "put" });
  await run("put-file", "-d", DEST, "-s", `${local}/file`, "-f", "/new", host());
  await run("edit", "-d", DEST, "-f", "/new", host());
  await run("patch", "-d", DEST, "--put", `${local}:/more`, host());
  expect((await run("ls", "-d", DEST, host())).stdout).toContain("/more/file");
  expect((await run("cat", "-d", DEST, "-f", "/new", host())).stdout).toBe("edited");
  expect((await run("status", "-d", DEST, host())).stdout).toContain("complete");
});

test("voters signs a command", async () => {
  expect((await run("voters", "reset", "-d", DEST, host())).stdout).toContain("epoch 2");
});

test("safe-to-remove refuses to remove the only server", async () => {
  const result = await collectOutput(start(["safe-to-remove", "-t", "0s", host()]));
  expect(result).toMatchObject({ status: 75, stderr: expect.stringContaining("none would remain") });
});

test("watch runs its command for the current version", async () => {
  const client = start(["watch", "-d", DEST, host(), "--", "cat", deployed("link")]);
  const ended = collectOutput(client);
  let output = "";
  client.stdout.on("data", (bytes: Buffer) => (output += bytes.toString()));
  await until("the command has run", () => output === "one" || client.exitCode !== null);
  client.kill();
  expect((await ended).stdout).toBe("one");
});

test("init writes a project file, doctor checks it, and completion prints a script", async () => {
  const [, completion] = await Promise.all([run("init", "-s", "tree", host()), run("completion", "bash")]);
  expect(readFileSync(rig.path("ciruela.yaml"), "utf8")).toContain(host());
  expect((await run("doctor")).stdout.match(/^(?:WARN|FAIL) +\w+/gm)).toEqual(["WARN  tls"]);
  expect(completion.stdout).toContain("complete ");
});

test("setup reports why ssh has failed", async () => {
  const bin = writeFileTree(rig.path("bin"), { ssh: "#!/bin/sh\necho 'Permission denied' >&2; exit 255\n" });
  chmodSync(join(bin, "ssh"), 0o755);
  const result = await collectOutput(
    start(["--port", "24783", "setup", "--target", "new", "web1"], { PATH: bin }),
  );
  expect(result).toMatchObject({
    status: 69,
    stderr: expect.stringContaining("web1: cannot log in (Permission denied)"),
  });
});

test("mount and ciruela-server say in one line what they need", async () => {
  const needs = /^[^\n]* needs Linux with glibc 2\.28 or later, and the npm package koffi[^\n]*\n$/;
  const hide = join(CLIENT_WITHOUT_KOFFI, "../hide-koffi.cjs");
  const [mount, server] = await Promise.all([
    collectOutput(start(["mount", "-d", DEST, "here", host()])),
    collectOutput(
      spawn(process.execPath, ["--require", hide, SERVER_PROGRAM, "-c", rig.configOf(1), "--check-config"]),
    ),
  ]);
  expect(mount).toMatchObject({ status: 74, stderr: expect.stringMatching(needs) });
  expect(server).toMatchObject({ status: 74, stderr: expect.stringMatching(needs) });
});

test("every command has been run", () => {
  expect(Object.keys(COMMANDS).filter((name) => !commandsRun.has(name))).toEqual([]);
});
