/** The simulator's terminal output: closed pipes and durations. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { afterBuilds, bundleToText, createBundle, BUNDLE_V8_FLAGS } from "../../../sim/cli/workers/bundle.ts";
import { formatDuration } from "../../../sim/cli/output/run-summary.ts";

const { program, remove } = await createBundle(new URL("../../../sim/main.ts", import.meta.url), null);
afterAll(remove);

test("--trace prints every event of an unfinished run to a slow reader, and stops when the reader leaves", async () => {
  const args = [...BUNDLE_V8_FLAGS, fileURLToPath(program), "run", "-", "--trace", "ndjson"];
  const child = spawn(process.execPath, args);
  onTestFinished(() => void child.stdout.destroy());
  // The complete trace has tens of gigabytes.
  child.stdin.end("cluster 3\nupload c1 /site/a #7 files=4 bytes=600000 to n1\nrun until 3000000s\n");
  const ended = Promise.all([text(child.stderr), once(child, "exit")]);
  await once(child.stdout, "readable");
  await pause(1_000); // lets the pipe fill
  const steps: number[] = [];
  for await (const line of createInterface(child.stdout)) {
    const { type, step } = JSON.parse(line) as { type: string; step: number };
    if (type === "event" && steps.push(step) === 500) break;
  }
  child.stdout.destroy();
  const [errors] = await ended;
  expect(steps).toEqual(Array.from({ length: 500 }, (_, at) => at + 1));
  expect({ status: child.exitCode, errors }).toEqual({ status: 141, errors: "" });
});

test("the simulator exits with status 141 and no stack trace when its stdout pipe is closed", async () => {
  const child = spawn(process.execPath, [...BUNDLE_V8_FLAGS, fileURLToPath(program), "verbs"]);
  child.stdout.destroy();
  const [errors] = await Promise.all([text(child.stderr), once(child, "exit")]);
  expect({ status: child.exitCode, errors }).toEqual({ status: 141, errors: "" });
});

test("the simulator waits for a bundle build in progress before it exits", async () => {
  const events: string[] = [];
  const building = bundleToText(
    new URL("../../../sim/cli/output/failure-code.ts", import.meta.url),
    null,
    {},
  );
  const exiting = afterBuilds(() => events.push("exit"));
  expect(events).toEqual([]);
  await Promise.all([building, exiting]);
  expect(events).toEqual(["exit"]);
});

test.each([
  [33.27, "33.3 s"],
  [60, "1 min 0 s"],
  [3599.9, "59 min 59 s"],
  [7500, "2 h 5 min"],
])("prints %d simulated seconds as %s", (seconds, expected) => {
  expect(formatDuration(seconds)).toBe(expected);
});
