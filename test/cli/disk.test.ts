/**
 * Tests that the client reports an error and exits with a failure status when it cannot write to stdout or to the local
 * disk.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { type Ended, endOf } from "../rig/process.ts";
import { Rig } from "../rig/rig.ts";

let rig: Rig;
let host: string;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.87");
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

const dir = ["-d", "/site/current"];

/** Runs the client in bash, with shell code before and after the command. */
function inShell(before: string, words: readonly string[], after = ""): Promise<Ended> {
  const line = `${before} ${rig.commandLine(words)} ${after}`;
  const env = rig.environment({ EDITOR: "true" });
  return endOf(spawn("bash", ["-c", line], { env, stdio: ["ignore", "pipe", "pipe"] }));
}

test("exits with status 74 when stdout is unwritable, but 0 when the reader closes the pipe", async () => {
  const all = [
    ["cat", ...dir, "-f", "/large", host],
    ["ls", ...dir, host],
    ["ls", "--json", ...dir, host],
    ["status", host],
    ["audit", ...dir, host],
    rig.signed("sync", "--json", "--replace", `${rig.path("source")}:/site/other`, host),
    ["--help"],
  ];
  for (const words of all) {
    const full = await inShell("", words, "> /dev/full");
    expect(full, words.join(" ")).toMatchObject({
      status: 74,
      stderr: expect.stringMatching(/^error: stdout cannot be written \(ENOSPC\)/m),
    });
  }
  const gone = await inShell("", ["cat", ...dir, "-f", "/large", host], "| head -n 1; exit ${PIPESTATUS[0]}");
  expect(gone).toMatchObject({ status: 0, stdout: "line\n", stderr: expect.not.stringMatching(/error/) });
});

test("names the directory and suggests a fix when temporary files cannot be written", async () => {
  const large = rig.path("source/large");
  const commands = [
    { status: 1, words: rig.signed("edit", ...dir, "-f", "/large", host) },
    { status: 1, words: rig.signed("put-file", ...dir, "-s", large, "-f", "/new", host) },
    { status: 74, words: rig.signed("patch", ...dir, "--put", `${large}:/new`, host) },
  ];
  for (const { status, words } of commands) {
    const missing = await rig.client(words, { TMPDIR: "/no/such", EDITOR: "true" });
    const says =
      /^error: temporary files cannot be written in "\/no\/such" \(ENOENT\): .* set TMPDIR to another directory$/m;
    expect(missing, words[0]).toMatchObject({ status, stderr: expect.stringMatching(says) });
    // A file size limit of 100 KiB stands in for a full disk.
    const full = await inShell("ulimit -f 100;", words);
    const why = /^error: temporary files cannot be written in "\S+" \(EFBIG\): /m;
    expect(full, words[0]).toMatchObject({ status, stderr: expect.stringMatching(why) });
  }
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test("get reports a full disk and leaves no partial files", async () => {
  const folder = rig.path("fetched");
  mkdirSync(folder);
  const full = await inShell("ulimit -f 1000;", ["get", ...dir, "-o", `${folder}/current`, host]);
  expect(full).toMatchObject({
    status: 74,
    stderr: expect.stringMatching(/local_disk: the local disk cannot be written/),
  });
  expect(readdirSync(folder)).toEqual([]);
});
