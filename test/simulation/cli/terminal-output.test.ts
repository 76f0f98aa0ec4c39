/** The simulator's terminal output: closed pipes and durations. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { afterBuilds, bundleToText, createBundle, BUNDLE_V8_FLAGS } from "../../../sim/cli/workers/bundle.ts";
import { formatDuration } from "../../../sim/cli/output/run-summary.ts";

test("the simulator exits with status 141 and no stack trace when its stdout pipe is closed", {
  timeout: 120_000,
}, async () => {
  const { program, remove } = await createBundle(new URL("../../../sim/main.ts", import.meta.url), null);
  onTestFinished(remove);
  const child = spawn(process.execPath, [...BUNDLE_V8_FLAGS, fileURLToPath(program), "verbs"]);
  child.stdout.destroy();
  const [errors] = await Promise.all([text(child.stderr), once(child, "exit")]);
  expect({ status: child.exitCode, errors }).toEqual({ status: 141, errors: "" });
});

test("the simulator waits for a bundle build in progress before it exits", { timeout: 120_000 }, async () => {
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
