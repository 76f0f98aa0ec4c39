/**
 * Runs every pair of release operations against the model of the manual (`sim/model/commands/`).
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { setUpSimulator } from "./cli/run-simulator.ts";

const { sim } = setUpSimulator();

// The 512 pairs run in four shards, because one run can exceed the timeout on a slow machine that runs other test files too.
test.each([1, 2, 3, 4])(
  "every pair of operations in shard %i has the result that the manual describes",
  { timeout: 1_200_000 },
  async (shard) => {
    // One worker compiles the simulator once, and the other test files use the remaining CPUs.
    const { code, out } = await sim("sequences", "--length", "2", "--shard", `${shard}/4`, "--jobs", "1");
    expect({ code, out }).toEqual({ code: 0, out: "128 of 128 sequences run, 0 failed\n" });
  },
);

test.each([
  ["one server", "1", 16],
  ["a pair, also with a server down", "2", 32],
])("every operation has that result with %s", { timeout: 1_200_000 }, async (_, servers, count) => {
  const { code, out } = await sim("sequences", "--length", "1", "--servers", servers, "--jobs", "1");
  expect({ code, out }).toEqual({ code: 0, out: `${count} of ${count} sequences run, 0 failed\n` });
});
