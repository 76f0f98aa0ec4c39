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
    .replace("git rev-list", 'git -C "$CHECKOUT" rev-list')
    .replace("--first fresh", "--mutant reported_early --jobs 1");
  const env = { ...process.env, CHECKOUT: process.cwd(), MINUTES: "0.3" };
  const { status, stderr } = spawnSync("bash", ["-eo", "pipefail", "-c", planted], {
    cwd: directory,
    env,
    encoding: "utf8",
  });
  expect(status, stderr).toBe(1);
  const uploaded = join(directory, steps.at(-1)?.with?.path ?? "");
  expect(readFileSync(join(uploaded, "summary.txt"), "utf8")).toMatch(
    /lines that changed since \w+ have run/,
  );
  const linesOf = (file: string) => readFileSync(file, "utf8").match(/^at /gm)?.length ?? 0;
  const [script = ""] = readdirSync(uploaded)
    .filter((name) => name.startsWith("false_success-"))
    .map((name) => join(uploaded, name))
    .toSorted((a, b) => linesOf(a) - linesOf(b));
  expect(linesOf(script)).toBeLessThanOrEqual(3);
  const { out } = await runSimulatorInProcess("replay", script, "--mutant", "reported_early");
  expect(out).toContain("this script failed with false_success when it was saved, and still does");
});
