/** Bugs that were not written for the simulator: `npm run sim -- mutants --others` looks for them. */
import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { mutantNames, mutantText, mutate, parseMutant } from "../../sim/cli/mutant.ts";
import { originOf, othersText, resultsOn } from "../../sim/cli/other-bugs-page.ts";
import { findTogether, groupsOf, type Search } from "../../sim/cli/together.ts";

test("each fits the kernel as it is, and says what goes wrong and where it comes from", async () => {
  const names = await mutantNames("others");
  expect(names.length).toBeGreaterThanOrEqual(35);
  const own = await mutantNames();
  for (const name of names) {
    expect(own).not.toContain(name);
    const text = await mutantText(name);
    expect(originOf(text).origin, name).not.toBe("");
    const mutant = parseMutant(text);
    const source = await readFile(new URL(`../../${mutant.file}`, import.meta.url), "utf8");
    expect(mutate(source, mutant), name).not.toBe(source);
  }
});

test("the page counts what was found, and says how long the others were looked for", () => {
  const row = { name: "a", first: 1, tried: 7, lines: 0, oracle: "went_back", why: "It breaks." };
  const page = othersText([
    { ...row, seeds: 7, origin: "planted" },
    { ...row, why: "It hangs.", seeds: null, tried: 90, origin: "635d971" },
    { ...row, why: "It is slow.", seeds: null, tried: 300, kept: "client-dies", origin: "635d971" },
  ]);
  expect(page).toContain("| It breaks. | 7 | - | `went_back` |");
  expect(page).toContain("| It hangs. | `635d971` | (90) | - | **not found** |");
  expect(page).toContain("| It is slow. | `635d971` | (300) | `client-dies` | `went_back` |");
  expect(page).toContain("Found: 1 of 1 by seeds.");
  expect(page).toContain("Found: 0 of 2 by seeds, and 1 more by kept scripts.");
  const results = resultsOn(page);
  expect(results.get("It hangs.")).toEqual({ seeds: null, tried: 90, kept: null, oracle: "" });
  expect(results.get("It breaks.")).toEqual({ seeds: 7, tried: 7, kept: null, oracle: "went_back" });
  expect(results.get("It is slow.")).toMatchObject({ kept: "client-dies", oracle: "went_back" });
  const before = "| It ends. | `635d971` | 17 | `mixed_tree` |";
  expect(resultsOn(before).get("It ends.")).toMatchObject({ seeds: 17, oracle: "mixed_tree" });
  expect(() => originOf("file a.ts\n")).toThrow("origin planted");
});

test("of bugs that are planted together, each gets the first seed that it makes fail alone", async () => {
  const failing: Readonly<Record<number, readonly (readonly string[])[]>> = {
    3: [["d"], ["b"]],
    4: [["a", "c"]], // only both
    5: [[]], // without any
    7: [["c"], ["b"]],
  };
  const search: Search = (names, from, to) => {
    const fails = (seed: number): boolean =>
      (failing[seed] ?? []).some((all) => all.every((name) => names.includes(name)));
    const seed = Array.from({ length: to - from + 1 }, (_, at) => from + at).find(fails);
    return Promise.resolve({ tried: seed ?? to, oracle: seed === undefined ? null : "went_back" });
  };
  const heard: string[] = [];
  const last = await findTogether(["a", "b", "c", "d", "e"], { from: 1, to: 9 }, search, {
    found: (name, seed) => Promise.resolve(void heard.push(`${name} ${seed}`)),
    failsAnyway: (seed) => void heard.push(`none ${seed}`),
  });
  expect(heard).toEqual(["b 3", "d 3", "none 5", "c 7"]);
  expect(last).toBe(9);
});

test("bugs in the same lines are not planted together", () => {
  const bug = (before: string) => ({ file: "a.ts", before, after: "" });
  const bugs = new Map(Object.entries({ a: bug("one"), b: bug("one two"), c: bug("three") }));
  expect(groupsOf(bugs, () => "one two three")).toEqual([["a", "c"], ["b"]]);
});
