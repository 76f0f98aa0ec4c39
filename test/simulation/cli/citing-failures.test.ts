/** Tests that results name the code which produced them, and that an interrupted search still gives a verdict. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import manifest from "../../../package.json" with { type: "json" };
import { currentBuild } from "../../../sim/cli/current-build.ts";
import { asFirstSeed } from "../../../sim/cli/options.ts";
import { startProgress } from "../../../sim/cli/output/progress.ts";
import { formatProvenance, parseProvenance } from "../../../sim/scenarios/script/provenance.ts";
import { checkedPid } from "../../support/rig/process-ids.ts";
import { runSimulatorInProcess as sim } from "./run-simulator.ts";
import { WORK_TIMEOUT_MS } from "../../support/time-limits.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-cite-"));
afterAll(() => rmSync(directory, { recursive: true }));

test("a result names the version, and a script from another commit runs with a warning", async () => {
  const file = join(directory, "old.sim");
  writeFileSync(file, "// simulator: 0.9.0 0123456789ab\r\ncluster 1\r\n");
  const old = await sim("replay", file);
  expect(old.code).toBe(0);
  expect(old.out).toContain(`\nsimulator ${manifest.version}`);
  expect(old.err).toContain(`saved by 0.9.0 at commit 0123456789ab, but runs on ${manifest.version}`);
  writeFileSync(file, `${formatProvenance(currentBuild())}\ncluster 1\n`);
  expect((await sim("replay", file)).err).toBe("");
});

test("ignores a provenance line with characters that a terminal would interpret", () => {
  expect(parseProvenance("// simulator: 1.0 \u001b[2J\n")).toBeNull();
});

test("a fresh first seed is beyond the fixed ranges", () => {
  expect(asFirstSeed("--first", "fresh")).toBeGreaterThan(68_000_000_000);
  expect(() => asFirstSeed("--first", "new")).toThrow("neither `fresh` nor a whole number");
});

test.each([
  [300, "12 of 300 seeds, 2 failed"],
  [Infinity, "12 seeds, 2 failed"],
])("the progress line of %d seeds counts the failures", async (total, expected) => {
  let text = "";
  const progress = startProgress(total, { isTTY: true, write: (line) => (text += line) });
  progress.count(12, 2);
  await expect.poll(() => text).toContain(expected);
  progress.end();
});

test.each([
  ["SIGTERM", "npm", false],
  ["SIGINT", "the process group", true],
])("a hunt prints its failures and its summary after %s to %s", async (signal, _, isGroup) => {
  const search = [
    "hunt",
    "--seeds",
    "1..100000",
    "--fast",
    "--keep-going",
    "--jobs",
    "1",
    "--mutant",
    "reported_early",
  ];
  const child = spawn("npm", ["run", "--silent", "sim", "--", ...search], { detached: true });
  let [out, err] = ["", ""];
  child.stdout.on("data", (bytes) => (out += bytes));
  child.stderr.on("data", (bytes) => (err += bytes));
  try {
    // The hunt first builds two bundles, which takes a minute on a slow machine beside other tests.
    await expect.poll(() => err, { timeout: WORK_TIMEOUT_MS }).toMatch(/^seed \d+: /m);
  } finally {
    if (isGroup) process.kill(-checkedPid(child.pid), signal);
    else child.kill(signal);
  }
  expect(await once(child, "close")).toEqual([130, null]);
  expect(out).toMatch(/^\d+ seeds in \d+ s, [1-9]\d* failed/);
  expect(out).toMatch(/\ninterrupted after \d+ of 110000 runs: [1-9]\d* failed\n$/);
});
