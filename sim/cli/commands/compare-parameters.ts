/** The `compare` command: runs the same seeds with two sets of parameters, and prints paired statistics. */
import { DEFAULT_LIMITS, type Limits } from "../../../kernel/boundary/config.ts";
import type { RunReport } from "../../runner/checking/check-script.ts";
import { comparePairs, type PairedComparison } from "../../experiments/performance/paired-statistics.ts";
import {
  defineCommand,
  EXIT,
  requiredOption,
  optional,
  printLine,
  SimUsageError,
  withDefault,
} from "../command-spec.ts";
import { runTasks } from "../workers/task-runner.ts";
import {
  FAILURE_METRIC,
  type ComparisonMetric,
  comparisonMetrics,
  toMetricsRows,
  formatMetricsRows,
} from "./compare-metrics.ts";
import { asList, asSeeds, asText, asInteger, JOBS_OPTION, type SeedRange } from "../options.ts";
import { formatAlignedTable } from "../output/table.ts";
import { generateTasks, createWorkload } from "../workers/workload.ts";
import { NODES_MAX } from "../../scenarios/script/client-verbs.ts";
import { writeUserFile } from "../user-files.ts";

const LIMIT_MAX = 2 ** 40;

export const compare = defineCommand({
  summary: "Compare two sets of parameters on the same seeds",
  examples: ["--a gossipIntervalMs=1000 --b gossipIntervalMs=500 --seeds 1..100"],
  about: `Runs the same seeds with two sets of parameters and compares the failure rate, convergence time and traffic.
A parameter is a limit from kernel/boundary/config.ts, nodes=N, mutant=NAME, kernel=DIR (the kernel of another
checkout) or cast=FILE (another protocol).`,
  options: {
    "--a": optional("NAME=VALUE,...", parseVariant, "the first set of parameters (default: no changes)"),
    "--b": requiredOption(
      "NAME=VALUE,...",
      parseVariant,
      "the second set of parameters, such as gossipIntervalMs=500",
    ),
    "--seeds": withDefault("1..100", asSeeds, "the seeds to compare"),
    "--marks": optional("MARK,...", asList(asText), "also count these trace marks"),
    "--rows": optional(
      "FILE",
      asText,
      "write one row per seed: CSV if FILE ends in .csv, otherwise JSON lines",
    ),
    ...JOBS_OPTION,
  },
  async run({ a, b, seeds, marks, rows, jobs }) {
    const variants = [a ?? parseVariant("--a", ""), b] as const;
    // Running an empty task list only builds the bundle. Do that for both compared variants first, so that an invalid
    // one is rejected before any seed runs.
    for (const variant of variants) await runTasks(variant, []);
    const reports = [await runVariant(variants[0], seeds, jobs), await runVariant(b, seeds, jobs)] as const;
    const measures = comparisonMetrics(marks ?? []);
    printLine(describeComparison(variants, reports, seeds, measures));
    if (rows !== null)
      await writeUserFile(rows, formatMetricsRows(toMetricsRows(reports, seeds.from, measures), rows));
    return reports.flat().every(({ defect }) => defect === null) ? EXIT.ok : EXIT.violation;
  },
});

export type ComparisonVariant = {
  readonly text: string;
  readonly limits: Partial<Limits>;
  readonly nodes: number | null;
  readonly mutant: string | null;
  readonly kernel: string | null;
  readonly cast: string | null;
};

/** Parses `NAME=VALUE,...` into a set of parameters. Throws `SimUsageError` if it is invalid. */
export function parseVariant(option: string, text: string): ComparisonVariant {
  const limits: Record<string, number> = {};
  let nodes: number | null = null;
  const code: Record<"mutant" | "kernel" | "cast", string | null> = {
    mutant: null,
    kernel: null,
    cast: null,
  };
  for (const part of text === "" ? [] : text.split(",")) {
    const [name = "", value = "", extra] = part.split("=");
    if (value === "" || extra !== undefined) throw new SimUsageError(`${option} ${part} is not NAME=VALUE`);
    if (name === "nodes") nodes = asInteger(1, NODES_MAX)(`${option} nodes`, value);
    else if (Object.hasOwn(code, name)) code[name as keyof typeof code] = value;
    else if (Object.hasOwn(DEFAULT_LIMITS, name))
      limits[name] = asInteger(0, LIMIT_MAX)(`${option} ${name}`, value);
    else {
      const known = ["nodes", ...Object.keys(code), ...Object.keys(DEFAULT_LIMITS)].join(", ");
      throw new SimUsageError(`${option} ${name} is not one of ${known}`);
    }
  }
  if (code.cast !== null && (code.kernel !== null || code.mutant !== null || Object.keys(limits).length > 0))
    throw new SimUsageError(
      `${option}: limits, mutant= and kernel= apply only to Ciruela's protocol, not to ${code.cast}`,
    );
  return { text: text === "" ? "defaults" : text, limits, nodes, ...code };
}

async function runVariant(
  variant: ComparisonVariant,
  seeds: SeedRange,
  jobs: number | null,
): Promise<readonly RunReport[]> {
  const { limits, nodes } = variant;
  const work = await createWorkload(seeds);
  const tasks = generateTasks(work, () => ({ sent: true, limits, nodes }));
  return await runTasks({ ...variant, jobs }, tasks, { count: work.count, all: true });
}

type VariantPair<T> = readonly [a: T, b: T];

export function describeComparison(
  variants: VariantPair<ComparisonVariant>,
  [left, right]: VariantPair<readonly RunReport[]>,
  seeds: SeedRange,
  measures: readonly ComparisonMetric[] = comparisonMetrics([]),
): string {
  const all = left.flatMap((a, at) => (right[at] === undefined ? [] : [[a, right[at]] as const]));
  const pairs = all.filter(([a, b]) => a.defect === null && b.defect === null);
  const rowOf = (name: string, { of }: ComparisonMetric, runs: typeof all): readonly string[] =>
    formatComparisonRow(name, comparePairs(runs.map(([a, b]) => [of(a), of(b)])));
  const describeFailedSeeds = (reports: readonly RunReport[]): string => {
    const names = reports.flatMap(({ defect }, at) => (defect === null ? [] : [String(seeds.from + at)]));
    return names.length === 0 ? "" : `; ${names.length} seeds failed: ${names.join(", ")}`;
  };
  const head = [
    `A: ${variants[0].text}${describeFailedSeeds(left)}`,
    `B: ${variants[1].text}${describeFailedSeeds(right)}`,
  ];
  if (pairs.length === 0) return [...head, "no seed passed with both sets of parameters"].join("\n");
  const titles = ["", "A", "B", "B - A", "95 %", "less", "same", "more", "sign test"];
  const rows = [
    rowOf(`${FAILURE_METRIC.name}, of ${all.length}`, FAILURE_METRIC, all),
    ...measures.map((metric) => rowOf(metric.name, metric, pairs)),
  ];
  return [
    ...head,
    `means per run; except for the first row, over the ${pairs.length} seeds that passed with both sets:`,
    formatAlignedTable(titles, rows),
  ].join("\n");
}

function formatComparisonRow(name: string, paired: PairedComparison): readonly string[] {
  const { meanA, meanB, difference, margin, less, same, more: extra, chance } = paired;
  const means = [meanA, meanB, difference].map((value) => value.toFixed(2));
  const counts = [less, same, extra].map(String);
  return [name, ...means, `± ${margin.toFixed(2)}`, ...counts, `p = ${chance.toPrecision(2)}`];
}
