/** Tests that a failing fast-check property yields a script that reproduces the failure. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  findCounterexample,
  scriptProperty,
} from "../../../../sim/scenarios/fast-check/invariant-property.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { printScript } from "../../../../sim/scenarios/script/script.ts";
import { runScript } from "../../../../sim/runner/run.ts";
import { suited, toyCast } from "../../../../sim/examples/toy-cluster.ts";

const BOUNDS = {
  nodesMax: 3,
  linesMax: 4,
  lengthMs: 5_000,
  verbs: ["upload", "cut", "heal", "crash", "join"],
} as const;

test("a counterexample's message contains a script that reproduces the same failure", async () => {
  const cast = toyCast("no_gossip");
  const found = await findCounterexample(cast, { runs: 100, seed: 1, bounds: BOUNDS, adapt: suited });
  if (found === null) throw new Error("the bug was not found");
  expect(found.failure.code).toBe("not_converged");
  const parsed = parseScript(found.message.slice(found.message.indexOf("\n\n")));
  if (!parsed.ok) throw new Error(parsed.what);
  expect(parsed.script).toEqual(found.script);
  expect(runScript(parsed.script, cast).failure?.code).toBe(found.failure.code);
  // The error that fast-check itself throws must also contain the script.
  await expect(
    fc.assert(scriptProperty(cast, { bounds: BOUNDS, adapt: suited }), { numRuns: 100, seed: 1 }),
  ).rejects.toThrow(`Counterexample: [\n${printScript(found.script)}]`);
});

test("finds no counterexample for a correct protocol", async () => {
  expect(
    await findCounterexample(toyCast("none"), { runs: 20, seed: 1, bounds: BOUNDS, adapt: suited }),
  ).toBeNull();
});
