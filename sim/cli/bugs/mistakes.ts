/** The known mistakes of 0.6.12, from `test/mutants/mistakes.txt`, whose first lines describe it. */
import { assert } from "../../../kernel/assert.ts";
import { linesOf, mutantNames, type NamedTest, parseNamedTest, sourceOf } from "../mutant.ts";

export type Mistake = {
  readonly id: string;
  /** What 0.6.12 does. */
  readonly was: string;
  readonly bugs: readonly string[];
  readonly tests: readonly NamedTest[];
  readonly see: readonly string[];
  readonly accepted: readonly string[];
};

export function readMistakes(): readonly Mistake[] {
  const names = mutantNames();
  const entries = sourceOf("test/mutants/mistakes.txt").matchAll(/^([A-Z]\d+) (.+)\n((?: {2}.+\n)*)/gm);
  return Array.from(entries, ([, id = "", was = "", lines = ""]) => ({
    id,
    was,
    bugs: [
      ...names.filter((name) => name.startsWith(`${id}-`)),
      ...linesOf(lines, "  bugs").flatMap((line) => line.split(" ")),
    ],
    tests: linesOf(lines, "  test").map((line) => {
      const test = parseNamedTest(line);
      assert(test !== null, `a test of ${id} is written as FILE > title`);
      return test;
    }),
    see: linesOf(lines, "  see"),
    accepted: linesOf(lines, "  accepted"),
  }));
}
