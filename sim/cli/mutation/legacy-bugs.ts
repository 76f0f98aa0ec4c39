/**
 * Parses the list of known bugs of ciruela 0.6.12 in `test/simulation/mutants/mistakes.txt`. The first lines of that file describe
 * its format.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import {
  linesWithPrefix,
  mutantNames,
  type NamedTest,
  parseNamedTest,
  readProjectSource,
} from "./mutant-file.ts";

export type LegacyBug = {
  readonly id: string;
  /** Describes the bug as it occurs in Ciruela 0.6.12. */
  readonly description: string;
  readonly bugs: readonly string[];
  readonly tests: readonly NamedTest[];
  readonly see: readonly string[];
  readonly accepted: readonly string[];
};

export function readLegacyBugs(): readonly LegacyBug[] {
  const names = mutantNames();
  const entries = readProjectSource("test/simulation/mutants/mistakes.txt").matchAll(
    /^([A-Z]\d+) (.+)\n((?: {2}.+\n)*)/gm,
  );
  return Array.from(entries, ([, id = "", description = "", lines = ""]) => ({
    id,
    description,
    bugs: [
      ...names.filter((name) => name.startsWith(`${id}-`)),
      ...linesWithPrefix(lines, "  bugs").flatMap((line) => line.split(" ")),
    ],
    tests: linesWithPrefix(lines, "  test").map((line) => {
      const test = parseNamedTest(line);
      assert(test !== null, `each test of ${id} has the form FILE > title`);
      return test;
    }),
    see: linesWithPrefix(lines, "  see"),
    accepted: linesWithPrefix(lines, "  accepted"),
  }));
}
