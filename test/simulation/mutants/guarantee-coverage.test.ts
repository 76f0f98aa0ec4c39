/**
 * Checks that every guarantee has a planted bug that its invariant detects. `mutant-detection.test.ts` runs the scripts
 * whose oracle codes are compared here.
 */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { allMutants, readProjectSource } from "../../../sim/cli/mutation/mutant-file.ts";

const INVARIANTS_DIRECTORY = "sim/invariants/guarantees/";

const oraclesByBug = new Map(allMutants().map(({ name, script }) => [name, script?.oracles ?? []]));
const invariants = readdirSync(new URL(`../../../${INVARIANTS_DIRECTORY}`, import.meta.url))
  .map((file) => ({ file, source: readProjectSource(INVARIANTS_DIRECTORY + file) }))
  .filter(({ source }) => source.includes("): Invariant {"));

const [, table = ""] =
  /^\| Guarantee \| Planted bugs.*\n.*\n((?:\|.*\n)+)/m.exec(readProjectSource("docs/dev/simulator.md")) ??
  [];
const rows = Array.from(table.matchAll(/^\| (.+?) \| (.+) \|$/gm), ([, guarantee, cell = ""]) => ({
  guarantee,
  bugs: Array.from(cell.matchAll(/`(\w+)` \(`(\w+)`\)/g), ([, name = "", oracle]) => ({ name, oracle })),
}));
const listed = rows.flatMap(({ bugs }) => bugs);

test("the simulator's manual lists planted bugs for every guarantee in guarantees.md", () => {
  const text = readProjectSource("docs/guarantees.md");
  const guarantees = Array.from(text.matchAll(/^\| \*\*(.+?)\*\* \|/gm), ([, name]) => name);
  expect(guarantees.length).toBeGreaterThanOrEqual(7);
  const covered = rows.filter(({ bugs }) => bugs.length > 0).map(({ guarantee }) => guarantee);
  expect(covered).toEqual(expect.arrayContaining(guarantees));
});

test("each listed bug records the listed oracle code, which belongs to the invariant of a guarantee", () => {
  for (const { name, oracle } of listed) {
    expect(oraclesByBug.get(name), name).toEqual([oracle]);
    expect(
      invariants.some(({ source }) => source.includes(`"${oracle}"`)),
      name,
    ).toBe(true);
  }
});

test.each(invariants)("the invariant in $file reports the oracle code of a listed bug", ({ source }) => {
  expect(listed.filter(({ oracle }) => source.includes(`"${oracle}"`))).not.toEqual([]);
});
