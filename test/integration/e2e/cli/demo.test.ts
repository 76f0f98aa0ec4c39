/** Tests the demo (`npm start`), which is the first thing a new user runs. */
import { spawn, spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";

const DEMO = join(COMPILED_ADAPTERS, "demo/main.js");
beforeAll(build);

const leftovers = () => readdirSync(tmpdir()).filter((name) => name.startsWith("ciruela-demo-"));

test("the demo deploys one image to four servers and then cleans up and exits when run without a terminal", async () => {
  const before = leftovers();
  const child = spawn(process.execPath, [DEMO], { stdio: ["ignore", "pipe", "pipe"] });
  const { status, stdout, stderr } = await collectOutput(child);
  expect(stderr.includes("npm start:"), stderr).toBe(false);
  expect(status).toBe(0);
  expect(stdout).toMatch(/^Deployed [0-9a-f]{8} to \/site\/current on 3 of 3 servers in /m);
  const images = [...stdout.matchAll(/^127\.0\.0\.([1-4]) {2}\/site\/current {2}([0-9a-f]{64})$/gm)];
  expect(images.map(([, server]) => server)).toEqual(["1", "2", "3", "4"]);
  expect(new Set(images.map(([, , image]) => image)).size).toBe(1);
  expect(leftovers().filter((name) => !before.includes(name))).toEqual([]);
  const directory = /(\/[^ ]*ciruela-demo-[A-Za-z0-9]+)/.exec(stdout)?.[1] ?? "no directory";
  expect(spawnSync("ps", ["-eo", "args"], { encoding: "utf8" }).stdout).not.toContain(directory);
});

test("the demo exits with status 64 and names the source directory when that does not exist", async () => {
  const child = spawn(process.execPath, [DEMO, "/no/such/place"], { stdio: ["ignore", "pipe", "pipe"] });
  expect(await collectOutput(child)).toMatchObject({
    status: 64,
    stderr: expect.stringContaining("/no/such/place"),
  });
});
