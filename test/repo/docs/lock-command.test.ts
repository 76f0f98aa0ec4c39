/** Runs the lock command that the manual prints, and reloads the program as systemd would. */
import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { until } from "../../support/rig/child-processes.ts";

const SERVER = `#!${process.execPath}
process.on("SIGHUP", () => console.log("reloaded"));
process.stdin.resume();
console.log("started");
`;

test("a program that the documented command starts receives SIGHUP, and keeps its lock", async () => {
  const page = readFileSync("docs/reference/versions-directory.md", "utf8");
  const [command = "false"] = /^cd .*flock .*$/m.exec(page) ?? [];
  const version = mkdtempSync(join(tmpdir(), "ciruela-lock-"));
  onTestFinished(() => rmSync(version, { recursive: true }));
  writeFileSync(join(version, "server"), SERVER, { mode: 0o755 });
  const main = spawn("sh", ["-c", command.replace("/srv/ciruela/app/current", version)]);
  onTestFinished(() => void main.stdin.end());
  let output = "";
  main.stdout.on("data", (data: Buffer) => (output += data.toString()));
  await until("the program has started", () => output !== "");
  main.kill("SIGHUP");
  await until("the signal has arrived", () => output.includes("reloaded") || main.signalCode !== null);
  expect(main.signalCode).toBeNull();
  expect(spawnSync("flock", ["--nonblock", "--exclusive", version, "true"]).status).toBe(1);
});
