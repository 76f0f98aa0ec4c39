/** Tests that the scripts of fast-check cover the whole script language, and refer to hosts that exist. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FIELD_HOSTS, FIELD_RANGES } from "../../../../sim/scenarios/fast-check/line-arbitrary.ts";
import { arbitraryScript } from "../../../../sim/scenarios/fast-check/script-arbitrary.ts";
import { scriptOfSeed, toFastCheckSeed } from "../../../../sim/scenarios/fast-check/seed-range.ts";
import { generateScript } from "../../../../sim/scenarios/generators/generate-scenario.ts";
import { actionOfVerb, hasAction, printVerb, VERBS } from "../../../../sim/scenarios/script/script.ts";
import type { Syntax } from "../../../../sim/scenarios/script/syntax.ts";
import { CLUSTER_GRAMMAR } from "../../../../sim/scenarios/script/cluster-grammar.ts";
import { checkProperty } from "../../../../sim/scenarios/fast-check/run-arbitraries.ts";

const GRAMMARS = Object.entries({ ...VERBS, cluster: CLUSTER_GRAMMAR }).filter(
  ([verb]) => verb !== "commands" && verb !== "sync",
);
const scripts = await fc.sample(arbitraryScript(), { seed: 1, numRuns: 2_000, plugins: [fc.unbiased()] });

function fieldsOf(syntax: Syntax): readonly string[] {
  if (typeof syntax === "string") return [];
  if (syntax.kind === "field") return [syntax.name, ...fieldsOf(syntax.value)];
  if ("parts" in syntax) return syntax.parts.flatMap(fieldsOf);
  return "value" in syntax ? fieldsOf(syntax.value) : "item" in syntax ? fieldsOf(syntax.item) : [];
}

test("generates every verb and every option that the parser accepts", () => {
  const lines = scripts.flatMap(({ cluster, lines }) => [
    `cluster ${CLUSTER_GRAMMAR.print(cluster).join(" ")}`,
    ...lines.map(({ verb }) => printVerb(verb)),
  ]);
  const seen = new Set(
    lines.flatMap((line) => {
      const [verb = "", ...words] = line.split(" ");
      return [verb, ...words.map((word) => `${verb}.${word.split("=")[0]}`)];
    }),
  );
  const wanted = GRAMMARS.flatMap(([verb, { names = [] }]) => [
    verb,
    ...names.map((name) => `${verb}.${name}`),
  ]);
  expect(wanted.length).toBeGreaterThan(150);
  expect(wanted.filter((each) => !seen.has(each))).toEqual([]);
});

test("shrinks a script with a partition and a join to those two lines and the first upload", async () => {
  const property = fc.property(
    arbitraryScript(),
    (script) => !(hasAction(script, "split") && hasAction(script, "join")),
  );
  const { counterexample, numShrinks } = await checkProperty(property, {
    seed: 1,
    numRuns: 2_000,
    plugins: [fc.unbiased()],
  });
  const kinds = counterexample?.[0].lines.map(({ verb }) => actionOfVerb(verb).kind);
  expect(numShrinks).toBeGreaterThan(0);
  expect(kinds?.toSorted()).toEqual(["join", "split", "upload"]);
});

test("combines a partition with a join in at least a quarter of its scripts", () => {
  const combined = scripts.filter((script) => hasAction(script, "split") && hasAction(script, "join"));
  expect(combined.length).toBeGreaterThan(scripts.length / 4);
});

test("the tables of ranges and hosts name only fields that exist", () => {
  const fields = GRAMMARS.flatMap(([verb, { syntax }]) =>
    fieldsOf(syntax).flatMap((name) => [name, `${verb}.${name}`]),
  );
  expect(Object.keys({ ...FIELD_RANGES, ...FIELD_HOSTS }).filter((name) => !fields.includes(name))).toEqual(
    [],
  );
});

test("every script uploads, and its lines name only servers that exist by then", () => {
  const wrong = scripts.flatMap(({ cluster, lines }) => {
    let count = cluster.nodes;
    const timed = lines.filter(({ verb }) => verb.kind !== "config");
    const unknown = timed.filter(({ verb }) => {
      if (verb.kind === "join" && verb.host === `n${count + 1}`) count += 1;
      return [...printVerb(verb).matchAll(/\bn(\d+)/g)].some(([, number]) => Number(number) > count);
    });
    return timed.some(({ verb }) => actionOfVerb(verb).kind === "upload")
      ? unknown.map(({ verb }) => printVerb(verb))
      : ["no upload"];
  });
  expect(wrong).toEqual([]);
});

test("a seed in the range of fast-check always yields the same script, and other seeds yield the generator's", async () => {
  const seed = toFastCheckSeed(5);
  expect(await scriptOfSeed(seed)).toEqual(await scriptOfSeed(seed));
  expect((await scriptOfSeed(seed)).lines).not.toEqual((await scriptOfSeed(seed + 1)).lines);
  expect(await scriptOfSeed(seed)).not.toEqual(generateScript(seed));
  expect(await scriptOfSeed(5)).toEqual(generateScript(5));
});
