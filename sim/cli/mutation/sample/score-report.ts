/** Computes and formats the mutation score. `MutationScore` is the output of `mutate --json`, so its names are frozen. */
import { formatAlignedTable } from "../../output/table.ts";
import type { SampledMutant } from "./draw-sample.ts";
import type { SeedVerdict } from "./seed-trials.ts";
import type { TestVerdict } from "./test-trials.ts";

const VERDICT_TITLES = {
  killed_by_seeds: "killed by seeds",
  killed_by_tests: "killed only by unit tests",
  undetected: "reached but undetected",
  unreached: "never reached",
} as const;
type Verdict = keyof typeof VERDICT_TITLES;
const VERDICTS = Object.keys(VERDICT_TITLES) as readonly Verdict[];

export type MutantResult = Pick<SampledMutant, "id" | "file" | "line" | "operator" | "diff"> & {
  readonly module: string;
  readonly verdict: Verdict;
  readonly seeds: Omit<SeedVerdict, "tried"> & { readonly tried: number };
  /** Null if the unit tests did not run for this mutant. */
  readonly tests: TestVerdict | null;
};

export type MutationScore = {
  /** The seed of the sample, and the number of mutations that it was drawn from. */
  readonly seed: number;
  readonly population: number;
  /** The seeds and test files that fail without any mutant. They do not count towards the score. */
  readonly failing: readonly string[];
  readonly total: Counts;
  readonly modules: Readonly<Record<string, Counts>>;
  readonly mutants: readonly MutantResult[];
};
type Counts = Readonly<Record<Verdict | "mutants", number>>;

export function toMutantResult(
  mutant: SampledMutant,
  seeds: SeedVerdict,
  tests: TestVerdict | null,
): MutantResult {
  const { id, file, line, operator, diff } = mutant;
  const [, module = file] = /^kernel\/((?:server\/)?[^/]+)/.exec(file) ?? [];
  const survival = seeds.reaching + (tests?.reaching ?? 0) > 0 ? "undetected" : "unreached";
  const verdict =
    seeds.killedBy !== null ? "killed_by_seeds" : tests?.killedBy != null ? "killed_by_tests" : survival;
  return {
    id,
    file,
    line,
    operator,
    module,
    verdict,
    seeds: { ...seeds, tried: seeds.tried.size },
    tests,
    diff,
  };
}

export function countVerdicts(mutants: readonly MutantResult[]): Pick<MutationScore, "total" | "modules"> {
  const count = (some: readonly MutantResult[]): Counts =>
    Object.fromEntries([
      ["mutants", some.length],
      ...VERDICTS.map((name) => [name, some.filter(({ verdict }) => verdict === name).length]),
    ]) as Counts;
  const names = [...new Set(mutants.map(({ module }) => module))].toSorted((a, b) => (a < b ? -1 : 1));
  const modules = names.map(
    (name) => [name, count(mutants.filter(({ module }) => module === name))] as const,
  );
  return { total: count(mutants), modules: Object.fromEntries(modules) };
}

/** Lists the mutants that seeds did not kill as diffs, followed by the table of modules and the score. */
export function formatScore({ seed, population, failing, total, modules, mutants }: MutationScore): string {
  const rows = [...Object.entries(modules), ["total", total] as const].map(([name, counts]) =>
    [name, counts.mutants, ...VERDICTS.map((verdict) => counts[verdict])].map(String),
  );
  const share = (killed: number): string =>
    `${killed} of ${total.mutants} (${Math.floor((100 * killed) / total.mutants)} %)`;
  const withTests = mutants.some(({ tests }) => tests !== null)
    ? ` Seeds and unit tests kill ${share(total.killed_by_seeds + total.killed_by_tests)}.`
    : "";
  return [
    ...VERDICTS.slice(1).flatMap((name) =>
      mutants.filter(({ verdict }) => verdict === name).map(formatSurvivor),
    ),
    formatAlignedTable(["module", "mutants", ...Object.values(VERDICT_TITLES)], rows),
    ...(failing.length === 0 ? [] : [`Not used, because they fail without a mutant: ${failing.join(", ")}`]),
    `Sample ${seed} of ${population} mutations. Seeds kill ${share(total.killed_by_seeds)}.${withTests}`,
  ].join("\n\n");
}

function formatSurvivor({ id, file, line, operator, verdict, seeds, tests, diff }: MutantResult): string {
  return [
    `Mutant ${id}, ${VERDICT_TITLES[verdict]}: ${operator} at ${file}:${line}`,
    `seeds: ${seeds.reaching} reach it, it acts in ${seeds.acting}, and ${seeds.tried} ran with it`,
    ...(tests === null ? [] : [`test files: ${tests.reaching} reach it, and it acts in ${tests.acting}`]),
    ...(tests?.killedBy == null ? [] : [`killed by: ${tests.killedBy}`]),
    diff,
  ].join("\n");
}
