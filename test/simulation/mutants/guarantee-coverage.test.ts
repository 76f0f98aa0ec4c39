/**
 * Checks the guarantee table in the simulator's documentation: each guarantee needs an oracle and a mutant for doing
 * too much, and another pair for doing too little.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { mutantNames } from "../../../sim/cli/mutation/mutant-file.ts";
import { INVARIANTS } from "../../../sim/invariants/violation.ts";

function read(path: string): string {
  return readFileSync(new URL(`../../../docs/${path}`, import.meta.url), "utf8");
}

const [, table = ""] = /^\| Guarantee \| Too much.*\n.*\n((?:\|.*\n)+)/m.exec(read("dev/simulator.md")) ?? [];
const rows = table
  .trim()
  .split("\n")
  .map((row) =>
    row
      .replaceAll("`", "")
      .split(/ ?\| ?/)
      .slice(1, -1),
  );

test("the guarantee table in the simulator's documentation has a row for every guarantee in guarantees.md", () => {
  const guarantees = Array.from(read("guarantees.md").matchAll(/^\| \*\*(.+?)\*\* \|/gm), ([, name]) => name);
  expect(guarantees.length).toBeGreaterThanOrEqual(7);
  expect(rows.map(([name]) => name).slice(0, guarantees.length)).toEqual(guarantees);
});

test("every row of the simulator's guarantee table names two invariants and two mutants that exist, and no mutant appears twice", () => {
  const names = mutantNames();
  for (const [guarantee, most, first, least, second] of rows) {
    for (const oracle of [most, least]) expect(Object.keys(INVARIANTS), guarantee).toContain(oracle);
    for (const bug of [first, second]) expect(names, guarantee).toContain(bug);
  }
  expect(new Set(rows.flatMap(([, , first, , second]) => [first, second])).size).toBe(2 * rows.length);
});
