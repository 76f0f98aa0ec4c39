/** Computes and formats the mutation score. `MutationScore` is the output of `mutate --json`, so its names are frozen. */
import { formatAlignedTable } from "../../output/table.ts";
import type { FixedScript } from "../../coverage/fixed-scripts.ts";
import type { SampledMutant } from "./draw-sample.ts";
import type { SeedVerdict } from "./seed-trials.ts";
import type { TestVerdict } from "./test-trials.ts";

const VERDICT_TITLES = {
  killed_by_seeds: "killed by seeds",
  killed_by_scripts: "killed by scripts",
  killed_by_tests: "killed only by tests",
  undetected: "reached but undetected",
  unreached: "never reached",
} as const;
type Verdict = keyof typeof VERDICT_TITLES;
const VERDICTS = Object.keys(VERDICT_TITLES) as readonly Verdict[];

export type MutantResult = Pick<SampledMutant, "id" | "file" | "line" | "operator" | "diff"> & {
  readonly module: string;
  readonly verdict: Verdict;
  readonly seeds: Omit<SeedVerdict, "tried"> & { readonly tried: number };
  /** Present only with `--ci`, which runs scripts instead of seeds. */
  readonly scripts?: Omit<MutantResult["seeds"], "killedBy"> & {
    readonly killedBy: { readonly script: string; readonly oracle: string } | null;
  };
  /** Null if the tests did not run for this mutant. */
  readonly tests: TestVerdict | null;
};

export type MutationScore = {
  /** The seed of the sample, and the number of mutations that it was drawn from. */
  readonly seed: number;
  readonly population: number;
  /** The seeds, scripts and test files that fail without any mutant. They do not count towards the score. */
  readonly failing: readonly string[];
  readonly total: Counts;
  readonly modules: Readonly<Record<string, Counts>>;
  readonly mutants: readonly MutantResult[];
};
type Counts = Readonly<Record<Verdict | "mutants", number>>;

/** @param scripts if not null, each seed in `seeds` is a position in this list */
export function toMutantResult(
  mutant: SampledMutant,
  seeds: SeedVerdict,
  tests: TestVerdict | null,
  scripts: readonly FixedScript[] | null,
): MutantResult {
  const { id, file, line, operator, diff } = mutant;
  const [, module = file] = /^kernel\/((?:server\/)?[^/]+)/.exec(file) ?? [];
  const survival = seeds.reaching + (tests?.reaching ?? 0) > 0 ? "undetected" : "unreached";
  const verdict =
    seeds.killedBy !== null ? "killed_by_seeds" : tests?.killedBy != null ? "killed_by_tests" : survival;
  const result: MutantResult = {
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
  if (scripts === null) return result;
  const killedBy = seeds.killedBy && {
    script: scripts[seeds.killedBy.seed]?.file ?? "",
    oracle: seeds.killedBy.oracle,
  };
  return {
    ...result,
    verdict: killedBy === null ? verdict : "killed_by_scripts",
    seeds: { reaching: 0, acting: 0, tried: 0, killedBy: null },
    scripts: { ...result.seeds, killedBy },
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

/** Lists the mutants that seeds or scripts did not kill as diffs, followed by the table of modules and the score. */
export function formatScore({ seed, population, failing, total, modules, mutants }: MutationScore): string {
  const [first, subject, testKind] = mutants.some(({ scripts }) => scripts !== undefined)
    ? (["killed_by_scripts", "Scripts", "tests"] as const)
    : (["killed_by_seeds", "Seeds", "unit tests"] as const);
  const columns = [first, "killed_by_tests", "undetected", "unreached"] as const;
  const rows = [...Object.entries(modules), ["total", total] as const].map(([name, counts]) =>
    [name, counts.mutants, ...columns.map((verdict) => counts[verdict])].map(String),
  );
  const share = (killed: number): string =>
    `${killed} of ${total.mutants} (${Math.floor((100 * killed) / total.mutants)} %)`;
  const withTests = mutants.some(({ tests }) => tests !== null)
    ? ` ${subject} and ${testKind} kill ${share(total[first] + total.killed_by_tests)}.`
    : "";
  return [
    ...columns
      .slice(1)
      .flatMap((name) => mutants.filter(({ verdict }) => verdict === name).map(formatSurvivor)),
    formatAlignedTable(["module", "mutants", ...columns.map((name) => VERDICT_TITLES[name])], rows),
    ...(failing.length === 0 ? [] : [`Not used, because they fail without a mutant: ${failing.join(", ")}`]),
    `Sample ${seed} of ${population} mutations. ${subject} kill ${share(total[first])}.${withTests}`,
  ].join("\n\n");
}

function formatSurvivor({
  id,
  file,
  line,
  operator,
  verdict,
  seeds,
  scripts,
  tests,
  diff,
}: MutantResult): string {
  const { reaching, acting, tried } = scripts ?? seeds;
  return [
    `Mutant ${id}, ${VERDICT_TITLES[verdict]}: ${operator} at ${file}:${line}`,
    `${scripts === undefined ? "seeds" : "scripts"}: ${reaching} reach it, it acts in ${acting}, and ${tried} ran with it`,
    ...(tests === null ? [] : [`test files: ${tests.reaching} reach it, and it acts in ${tests.acting}`]),
    ...(tests?.killedBy == null ? [] : [`killed by: ${tests.killedBy}`]),
    diff,
  ].join("\n");
}
