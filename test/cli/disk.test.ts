/** What the client writes here, and cannot: it says so, and ends as one that has failed. */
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

/** With what a shell does before and after it. */
function inShell(before: string, words: readonly string[], after = ""): Promise<Ended> {
  const line = `${before} ${rig.commandLine(words)} ${after}`;
  const env = rig.environment({ EDITOR: "true" });
  return endOf(spawn("bash", ["-c", line], { env, stdio: ["ignore", "pipe", "pipe"] }));
}

test("what cannot be written to stdout is said, and is no success; a reader that has gone is one", async () => {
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

test("without a place for temporary files the trouble is told, with the folder and what to do", async () => {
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
    // The disk is full after so many KiB.
    const full = await inShell("ulimit -f 100;", words);
    const why = /^error: temporary files cannot be written in "\S+" \(EFBIG\): /m;
    expect(full, words[0]).toMatchObject({ status, stderr: expect.stringMatching(why) });
  }
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test("a get that finds no room says so, and leaves nothing", async () => {
  const folder = rig.path("fetched");
  mkdirSync(folder);
  const full = await inShell("ulimit -f 1000;", ["get", ...dir, "-o", `${folder}/current`, host]);
  expect(full).toMatchObject({
    status: 74,
    stderr: expect.stringMatching(/local_disk: the local disk cannot be written/),
  });
  expect(readdirSync(folder)).toEqual([]);
});
