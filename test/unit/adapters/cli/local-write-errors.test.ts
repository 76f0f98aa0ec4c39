/**
 * Tests that the client reports an error and exits with a failure status when it cannot write to stdout or to the local
 * disk.
 *
 * @module-tag full
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.87");
  await rig.startAll(1);
  host = rig.addressOf(1);
  const source = rig.path("source");
  mkdirSync(source);
  writeFileSync(`${source}/large`, Buffer.concat([Buffer.from("line\n"), randomBytes(3_000_000)]));
  writeFileSync(`${source}/small`, "one\n");
  const sent = await rig.sync("--replace", `${source}:/site/current`, host);
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

const directoryArgs = ["-d", "/site/current"];

/** Runs the client in bash, with shell code before and after the command. */
function runInShell(before: string, args: readonly string[], after = ""): Promise<ProcessResult> {
  const line = `${before} ${rig.commandLine(args)} ${after}`;
  const env = rig.environment({ EDITOR: "true" });
  return collectOutput(spawn("bash", ["-c", line], { env, stdio: ["ignore", "pipe", "pipe"] }));
}

test("the client exits with status 74 when stdout is unwritable, but with 0 when stdout is a pipe that was closed", async () => {
  const commandLines = [
    ["cat", ...directoryArgs, "-f", "/large", host],
    ["ls", ...directoryArgs, host],
    ["ls", "--json", ...directoryArgs, host],
    ["status", host],
    ["audit", ...directoryArgs, host],
    rig.signed("sync", "--json", "--replace", `${rig.path("source")}:/site/other`, host),
    ["--help"],
  ];
  for (const args of commandLines) {
    const full = await runInShell("", args, "> /dev/full");
    expect(full, args.join(" ")).toMatchObject({
      status: 74,
      stderr: expect.stringMatching(/^error: stdout cannot be written \(ENOSPC\)/m),
    });
  }
  const closedPipe = await runInShell(
    "",
    ["cat", ...directoryArgs, "-f", "/large", host],
    "| head -n 1; exit ${PIPESTATUS[0]}",
  );
  expect(closedPipe).toMatchObject({
    status: 0,
    stdout: "line\n",
    stderr: expect.not.stringMatching(/error/),
  });
});

test("`edit`, `put-file` and `patch` name the temporary directory and suggest a fix when they cannot write to it", async () => {
  const large = rig.path("source/large");
  const commands = [
    { status: 1, words: rig.signed("edit", ...directoryArgs, "-f", "/large", host) },
    { status: 1, words: rig.signed("put-file", ...directoryArgs, "-s", large, "-f", "/new", host) },
    { status: 74, words: rig.signed("patch", ...directoryArgs, "--put", `${large}:/new`, host) },
  ];
  for (const { status, words: args } of commands) {
    const missing = await rig.client(args, { TMPDIR: "/no/such", EDITOR: "true" });
    const missingMessage =
      /^error: temporary files cannot be written in "\/no\/such" \(ENOENT\): .* set TMPDIR to another directory$/m;
    expect(missing, args[0]).toMatchObject({ status, stderr: expect.stringMatching(missingMessage) });
    // A file size limit of 100 KiB stands in for a full disk.
    const full = await runInShell("ulimit -f 100;", args);
    const fullMessage = /^error: temporary files cannot be written in "\S+" \(EFBIG\): /m;
    expect(full, args[0]).toMatchObject({ status, stderr: expect.stringMatching(fullMessage) });
  }
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test("get reports a full disk and leaves no partial files", async () => {
  const directory = rig.path("fetched");
  mkdirSync(directory);
  const full = await runInShell("ulimit -f 1000;", [
    "get",
    ...directoryArgs,
    "-o",
    `${directory}/current`,
    host,
  ]);
  expect(full).toMatchObject({
    status: 74,
    stderr: expect.stringMatching(/local_disk: the local disk cannot be written/),
  });
  expect(readdirSync(directory)).toEqual([]);
});
