/** Tests which scripts an aimed hunt chooses to vary. */
import { expect, test } from "vitest";
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { createScriptCorpus } from "../../../../sim/cli/coverage/script-corpus.ts";
import { randomOf } from "../../../../sim/scenarios/generators/generator-context.ts";

/** Each letter of `files` is a probe in that file, and a capital is a changed line. `reached` has a digit for each. */
function corpusOf(files: string) {
  const probes = Array.from(files).map((file, at) => ({
    offset: at,
    line: at,
    file: file.toLowerCase(),
    isChanged: file < "a",
  }));
  const corpus = createScriptCorpus(probes, randomOf(keyedPrng(1, "test")));
  const add = (script: string, reached: string, times = 1, isVariation = false) => {
    const inRun = String.fromCharCode(...Array.from(reached, Number));
    for (let nth = 0; nth < times; nth++)
      corpus.add({ script, world: null, isVariation, seconds: 1 }, { atLoad: "", inRun });
  };
  const choices = (script: string) =>
    Array.from({ length: 20 }, () => corpus.choose()?.script).filter((each) => each === script).length;
  return { corpus, add, choices };
}

test("keeps no script that stays away from the change", () => {
  const { corpus, add } = corpusOf("AB");
  add("elsewhere", "00");
  expect([corpus.isEmpty(), corpus.choose()]).toEqual([true, null]);
});

test("prefers the one script that reaches a rare line to a thousand that reach a common one", () => {
  const { add, choices } = corpusOf("AB");
  add("common", "10", 1_000);
  add("rare", "11");
  expect(choices("rare")).toBeGreaterThanOrEqual(19);
});

test("varies the scripts that come closest to a changed line that never ran", () => {
  const { add, choices } = corpusOf("aaAb");
  add("far", "1001", 100);
  add("near", "1100");
  expect(choices("near")).toBe(20);
});

test("does not let variations that do nothing new displace the other scripts", () => {
  const { add, choices } = corpusOf("A");
  add("seed", "1", 20);
  add("variation", "1", 1_000, true);
  expect(choices("seed")).toBe(20);
});
