/** Tests searching for many mutants in a single pass over the seeds. */
import { expect, test } from "vitest";
import {
  findByGroupTesting,
  groupCompatibleMutants,
  type SeedSearch,
} from "../../../sim/cli/mutation/group-testing.ts";

test("a search that runs several mutants together reports, for each mutant, the first seed that fails with that mutant alone", async () => {
  const failing: Readonly<Record<number, readonly (readonly string[])[]>> = {
    3: [["d"], ["b"]],
    4: [["a", "c"]], // Fails only with both mutants.
    5: [[]], // Fails even without a mutant.
    7: [["c"], ["b"]],
  };
  const search: SeedSearch<string> = (names, from, to) => {
    const fails = (seed: number): boolean =>
      (failing[seed] ?? []).some((all) => all.every((name) => names.includes(name)));
    const seed = Array.from({ length: to - from + 1 }, (_, at) => from + at).find(fails);
    return Promise.resolve({ tried: seed ?? to, oracle: seed === undefined ? null : "went_back" });
  };
  const reported: string[] = [];
  const last = await findByGroupTesting(["a", "b", "c", "d", "e"], { from: 1, to: 9 }, search, {
    found: (name, seed) => void reported.push(`${name} ${seed}`),
    failsAnyway: (seed) => void reported.push(`none ${seed}`),
  });
  expect(reported).toEqual(["b 3", "d 3", "none 5", "c 7"]);
  expect(last).toEqual({ left: ["a", "e"], last: 9 });
});

test("groupCompatibleMutants separates mutants that change overlapping source text", () => {
  const bug = (before: string) => ({ file: "a.ts", before, after: "" });
  const [a, b, c] = [bug("one"), bug("one two"), bug("three")];
  expect(groupCompatibleMutants([a, b, c], () => "one two three")).toEqual([[a, c], [b]]);
});
