/** Runs the search step of the scheduled hunt as its workflow file has it, with a planted bug. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";
import { runSimulatorInProcess } from "../simulation/cli/run-simulator.ts";

type Step = { readonly name?: string; readonly run?: string; readonly with?: { readonly path?: string } };

test("the scheduled hunt fails on a bug, and leaves a reduced script that replays it in the uploaded directory", {
  timeout: 900_000,
}, async () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-hunt-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const steps: readonly Step[] = parse(readFileSync(".github/workflows/hunt.yml", "utf8")).jobs.hunt.steps;
  const search = steps.find(({ name }) => name === "Search for failures")?.run ?? "";
  const planted = search
    .replace("npm run", 'npm --prefix "$CHECKOUT" run')
    .replace('--first fresh --minutes "$MINUTES"', "--seeds 1..1 --mutant reported_early --jobs 1");
  const env = { ...process.env, CHECKOUT: process.cwd() };
  const { status, stderr } = spawnSync("bash", ["-eo", "pipefail", "-c", planted], {
    cwd: directory,
    env,
    encoding: "utf8",
  });
  expect(status, stderr).toBe(1);
  const uploaded = join(directory, steps.at(-1)?.with?.path ?? "");
  expect(readdirSync(uploaded)).toEqual(["false_success-seed-1.sim", "summary.txt"]);
  const script = join(uploaded, "false_success-seed-1.sim");
  expect(readFileSync(script, "utf8").match(/^at /gm)?.length).toBeLessThanOrEqual(3);
  const { out } = await runSimulatorInProcess("replay", script, "--mutant", "reported_early");
  expect(out).toContain("this script failed with false_success when it was saved, and still does");
});
