/** Tests compiling many mutants into one bundle, in which they are switched on and off at run time. */
import { expect, onTestFinished, test } from "vitest";
import { createMutantSwitches } from "../../../sim/cli/mutation/mutant-switching.ts";
import { allMutants, type SourceChange } from "../../../sim/cli/mutation/mutant-file.ts";
import { createBundle } from "../../../sim/cli/workers/bundle.ts";

const file = "test/simulation/mutants/toy.ts";
const plus: SourceChange = { file, before: "a + b", after: "a - b" };
const twice: SourceChange = { file, before: "sum * FACTOR", after: "2 * sum * FACTOR" };
const factor: SourceChange = { file, before: "FACTOR = 10", after: "FACTOR = 100" };

test("mutants inside a function can be switched at run time, but a mutant of a constant needs its own bundle", async () => {
  const switches = createMutantSwitches([plus, twice, factor]);
  expect(switches.settingOf([twice]).fixed).toEqual([]);
  expect(switches.settingOf([plus, factor]).fixed).toEqual([factor]);
  const { program, remove } = await createBundle(new URL("./toy.ts", import.meta.url), [factor], {
    switches,
  });
  onTestFinished(remove);
  const { setActiveMutants, TABLE } = (await import(program.href)) as typeof import("./toy.ts");
  const results = [[], [plus], [twice], []].map((bugs) => {
    setActiveMutants(switches.settingOf(bugs).versions);
    return TABLE.scaled(5, 2);
  });
  expect(results).toEqual([700, 300, 1_400, 700]);
});

test("two mutants of one function are compiled in, not switched at run time, when both are active", () => {
  expect(createMutantSwitches([plus, twice]).settingOf([plus, twice]).fixed).toEqual([plus, twice]);
});

test("more than 90 % of the mutants can be switched at run time", () => {
  const bugs = allMutants();
  const switches = createMutantSwitches(bugs);
  expect(bugs.filter((bug) => switches.settingOf([bug]).fixed.length > 0).length).toBeLessThan(
    bugs.length / 10,
  );
});
