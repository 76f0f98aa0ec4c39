/**
 * Tests command-line arguments that are not valid UTF-8. Only a shell can pass such bytes, so each case starts a
 * process through bash.
 *
 * @module-tag full
 */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput } from "../../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.70");
  host = rig.addressOf(1);
  rig.configure(1, [1]);
  await rig.start(1);
  mkdirSync(rig.path("source"));
  writeFileSync(rig.path("source", "file"), "content");
  const sent = await rig.sync("--replace", `${rig.path("source")}:/site/x`, host);
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

/** Runs the client in bash. `shellArgs` holds further arguments in bash syntax. */
function runClient(args: readonly string[], shellArgs: string): Promise<ProcessResult> {
  const line = `${rig.commandLine(args)} ${shellArgs} ${host}`;
  return collectOutput(spawn("bash", ["-c", line], { cwd: rig.directory, env: rig.environment() }));
}

test.each([
  ["put-file", ["-d", "/site/x", "-s", "/etc/hostname"], "-f $'/caf\\xe9.txt'", 2],
  ["sync", [], "--replace $'caf\\xe9:/site/y'", 2],
  ["get", ["-d", "/site/x"], "-o $'caf\\xe9'", 64],
])(
  "`%s` fails and creates nothing on the server when a path argument is not valid UTF-8",
  async (name, args, shellArgs, status) => {
    const ended = await runClient([...rig.signed(name), ...args], shellArgs);
    expect(ended).toMatchObject({ status, stdout: "" });
    expect(ended.stderr).toMatch(/^error: "\S*caf\\xe9\S*" is not valid UTF-8.*the whole directory/);
    expect(existsSync(`${rig.rootOf(1)}/y`)).toBe(false);
  },
);

test("`put-file` accepts a file name that contains a literal U+FFFD replacement character", async () => {
  const file = rig.path("source", "file");
  const ended = await runClient(
    rig.signed("put-file", "-d", "/site/x", "-s", file),
    "-f $'/a\\xef\\xbf\\xbd'",
  );
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(`${rig.rootOf(1)}/x/a\ufffd`, "utf8")).toBe("content");
});

test.each(["--message ", "--meta=by="])("suggests converting a Latin-1 text after %s", async (option) => {
  const ended = await runClient(rig.signed("sync", "--replace", "source:/site/y"), `${option}$'caf\\xe9'`);
  expect(ended).toMatchObject({ status: 2, stderr: expect.stringContaining("convert the text") });
});
