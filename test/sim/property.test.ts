/** A property of fast-check that fails ends in a script, which fails in the same way. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { counterexampleOf, scriptProperty } from "../../sim/check/property.ts";
import { parseScript } from "../../sim/script/parse.ts";
import { printScript } from "../../sim/script/script.ts";
import { runScript } from "../../sim/run/run.ts";
import { toyCast } from "../../sim/examples/toy-cluster.ts";

const BOUNDS = { nodesMax: 3, linesMax: 4, lengthMs: 5_000 };

test("the message of a counterexample has its script, which fails as the property did", () => {
  const cast = toyCast("no_gossip");
  const found = counterexampleOf(cast, { runs: 100, seed: 1, bounds: BOUNDS });
  if (found === null) throw new Error("the bug was not found");
  const parsed = parseScript(found.message.slice(found.message.indexOf("\n\n")));
  if (!parsed.ok) throw new Error(parsed.what);
  expect(parsed.script).toEqual(found.script);
  expect(runScript(parsed.script, cast).failure?.code).toBe(found.failure.code);
  // As it is printed by an assertion of fast-check itself, too.
  expect(() => fc.assert(scriptProperty(cast, { bounds: BOUNDS }), { numRuns: 100, seed: 1 })).toThrow(
    `Counterexample: [\n${printScript(found.script)}]`,
  );
});

test("without a bug there is none", () => {
  expect(counterexampleOf(toyCast("none"), { runs: 20, seed: 1, bounds: BOUNDS })).toBeNull();
});
