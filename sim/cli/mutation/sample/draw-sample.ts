/**
 * Draws a seeded sample of mechanical mutants, and instruments their source files with run-time switches.
 *
 * Mutants are ranked by a hash of the seed, the file and the mutated text. Every mutation is equally likely, a smaller
 * sample is a prefix of a larger one, and an edit elsewhere in the kernel leaves the rest of the sample unchanged.
 */
import { createHash } from "node:crypto";
import { fileURLToPath } from "node:url";
import { findMutations, type Mutation } from "./operators.ts";

export type SampledMutant = Mutation & {
  /** The position in the sample, which is also the number of the mutant's switch. */
  readonly id: number;
  readonly file: string;
  readonly line: number;
  /** The position among the mutations of its file. */
  readonly order: number;
  /** The change as a unified diff, which `git apply` accepts. */
  readonly diff: string;
};

export type Sample = {
  readonly mutants: readonly SampledMutant[];
  /** Number of mutations that the sample was drawn from. */
  readonly population: number;
  /** The instrumented text of each file that has a mutant. */
  readonly instrumented: ReadonlyMap<string, string>;
};

const SWITCHES_PATH = JSON.stringify(fileURLToPath(new URL("./switches.ts", import.meta.url)));
const CONTEXT_LINES = 2;

/** @param sources the text of each file that may be mutated, by its path in the project */
export async function drawSample(
  sources: ReadonlyMap<string, string>,
  seed: number,
  size: number,
): Promise<Sample> {
  const { parseAst } = await import("rolldown/parseAst"); // a native module, which other commands need not load
  const population = [...sources].flatMap(([file, source]) => {
    const occurrences = new Map<string, number>();
    const program = parseAst(source, { lang: "ts", preserveParens: true }, file);
    return findMutations(program, source).map((mutation, order) => {
      const key = [seed, file, source.slice(mutation.start, mutation.end), mutation.replacement].join("\n");
      occurrences.set(key, (occurrences.get(key) ?? 0) + 1);
      const rank = createHash("sha256")
        .update(`${key}\n${occurrences.get(key)}`)
        .digest("hex");
      return { mutation, file, source, order, rank };
    });
  });
  const mutants = population
    .toSorted((a, b) => (a.rank < b.rank ? -1 : 1))
    .slice(0, size)
    .map(({ mutation, file, source, order }, id) => {
      const line = source.slice(0, mutation.start).split("\n").length;
      return { ...mutation, id, file, line, order, diff: formatDiff(file, source, line, mutation) };
    });
  const instrumented = new Map<string, string>();
  for (const [file, source] of sources) {
    const own = mutants.filter((mutant) => mutant.file === file);
    if (own.length > 0) instrumented.set(file, instrument(source, own));
  }
  return { mutants, population: population.length, instrumented };
}

function instrument(source: string, mutants: readonly SampledMutant[]): string {
  // At one position, inner switches close first, then an operator is replaced, and then outer switches open first.
  const edits = mutants
    .flatMap(({ id, start, end, gap, wrap, order }) => {
      const [before, after] = wrap(id);
      return [
        { from: end, to: end, text: after, rank: -1 - order },
        ...(gap === undefined ? [] : [{ from: gap[0], to: gap[1], text: ", ", rank: 0 }]),
        { from: start, to: start, text: before, rank: 1 + order },
      ];
    })
    .toSorted((a, b) => a.from - b.from || a.rank - b.rank);
  const edited = edits.map(({ from, text }, at) => source.slice(edits[at - 1]?.to ?? 0, from) + text);
  return `import * as $sample from ${SWITCHES_PATH};${edited.join("")}${source.slice(edits.at(-1)?.to)}`;
}

function formatDiff(
  file: string,
  source: string,
  line: number,
  { start, end, replacement }: Mutation,
): string {
  const [head, tail] = [source.slice(0, start).split("\n"), source.slice(end).split("\n")];
  const [prefix, suffix] = [head.pop() ?? "", tail.shift() ?? ""];
  const [above, below] = [head.slice(-CONTEXT_LINES), tail.slice(0, -1).slice(0, CONTEXT_LINES)];
  const [removed = [], added = []] = [source.slice(start, end), replacement].map((text) =>
    `${prefix}${text}${suffix}`.split("\n"),
  );
  const range = (lines: readonly string[]): string =>
    `${line - above.length},${above.length + lines.length + below.length}`;
  return [
    `--- a/${file}\n+++ b/${file}\n@@ -${range(removed)} +${range(added)} @@`,
    ...above.map((text) => ` ${text}`),
    ...removed.map((text) => `-${text}`),
    ...added.map((text) => `+${text}`),
    ...below.map((text) => ` ${text}`),
  ].join("\n");
}
