/**
 * Parses the list of known bugs of ciruela 0.6.12 in `test/mutants/mistakes.txt`. The first lines of that file describe
 * its format.
 */
import { assert } from "../../../kernel/assert.ts";
import { linesOf, mutantNames, type NamedTest, parseNamedTest, sourceOf } from "../mutant.ts";

export type Mistake = {
  readonly id: string;
  /** Description of the faulty behaviour of 0.6.12. */
  readonly description: string;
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
    description: was,
    bugs: [
      ...names.filter((name) => name.startsWith(`${id}-`)),
      ...linesOf(lines, "  bugs").flatMap((line) => line.split(" ")),
    ],
    tests: linesOf(lines, "  test").map((line) => {
      const test = parseNamedTest(line);
      assert(test !== null, `each test of ${id} has the form FILE > title`);
      return test;
    }),
    see: linesOf(lines, "  see"),
    accepted: linesOf(lines, "  accepted"),
  }));
}
