/** Tests the variations that `hunt --since` derives from a script. */
import { expect, test } from "vitest";
import { missingServers } from "../../../../sim/runner/checking/server-references.ts";
import { UNRESOLVABLE_NAME } from "../../../../sim/runner/cluster/peer-resolution.ts";
import { regressionScriptTexts } from "../../../../sim/cli/commands/hunt-schedule.ts";
import { generateScript } from "../../../../sim/scenarios/generators/generate-scenario.ts";
import { varyScript } from "../../../../sim/scenarios/generators/vary-script.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { printScript } from "../../../../sim/scenarios/script/script.ts";

function parse(text: string) {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}\n${text}`);
  return parsed.script;
}

test("a variation of a seed or a regression script can be saved and replayed, also after several generations", async () => {
  const parents = [
    ...Array.from({ length: 200 }, (_, seed) => generateScript(seed)),
    ...(await regressionScriptTexts()).map(([, text]) => parse(text)),
  ];
  let different = 0;
  for (const [seed, parent] of parents.entries()) {
    const varied = [1, 2, 3].reduce((script, nth) => varyScript(script, null, 3 * seed + nth), parent);
    const text = printScript(varied);
    expect(printScript(parse(text))).toBe(text);
    expect(varied.expectations).toBeUndefined();
    expect([...missingServers(parent), UNRESOLVABLE_NAME], text).toEqual(
      expect.arrayContaining([...missingServers(varied)]),
    );
    different += Number(text !== printScript({ ...parent, seed: varied.seed, expectations: [] }));
  }
  expect(different / parents.length).toBeGreaterThan(0.9);
});

test("a variation depends only on its arguments", () => {
  const vary = () => [1, 2, 3, 4, 5, 6, 7, 8].map((seed) => varyScript(generateScript(5), 5, seed));
  expect(vary()).toEqual(vary());
});

test("moving a line leaves a later line without a time at the start of the run", () => {
  const parent = parse(
    "seed 1\ncluster 3\nconfig n3 clean=no\nat 1s upload c1 /site/a #1 to n1\nwhen n1 committing crash n1",
  );
  const lines = Array.from({ length: 300 }, (_, seed) => varyScript(parent, null, seed).lines).flat();
  expect(lines.filter(({ at }) => at < 0)).toEqual([]);
});
