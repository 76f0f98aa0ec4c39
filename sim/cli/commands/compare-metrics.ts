/** The metrics that `compare` takes from each run, and their export as CSV or JSON lines with one row per seed. */
import type { RunReport } from "../../runner/checking/check-script.ts";
import { SECOND } from "../../world/hosts/timeline.ts";

export type ComparisonMetric = {
  readonly name: string;
  /** The metric's column name in `--rows` output. */
  readonly column: string;
  readonly of: (report: RunReport) => number;
};

const STANDARD_METRICS: readonly ComparisonMetric[] = [
  {
    name: "seconds to agree",
    column: "seconds_to_agree",
    of: ({ convergedAfter }) => (convergedAfter ?? 0) / SECOND,
  },
  { name: "datagrams", column: "datagrams", of: ({ sent }) => sent?.datagrams ?? 0 },
  { name: "kB sent", column: "kb_sent", of: ({ sent }) => (sent?.bytes ?? 0) / 1_000 },
];

/** Returns the standard metrics, plus a count for each of the given trace events. */
export function comparisonMetrics(marks: readonly string[]): readonly ComparisonMetric[] {
  const counts = marks.map((mark) => ({
    name: mark,
    column: mark,
    of: ({ marks: seen }: RunReport): number => seen[mark] ?? 0,
  }));
  return [...STANDARD_METRICS, ...counts];
}

export const FAILURE_METRIC: ComparisonMetric = {
  name: "failing seeds",
  column: "failed",
  of: ({ defect }) => (defect === null ? 0 : 1),
};

export type MetricsRow = Readonly<Record<string, number>>;

/**
 * Returns one row per seed. Its columns are `seed`, then each metric of the two compared variants, prefixed with `a_`
 * and `b_`.
 */
export function toMetricsRows(
  [left, right]: readonly [readonly RunReport[], readonly RunReport[]],
  firstSeed: number,
  metrics: readonly ComparisonMetric[],
): readonly MetricsRow[] {
  return left.flatMap((a, at) => {
    const b = right[at];
    if (b === undefined) return [];
    const cells = [FAILURE_METRIC, ...metrics].flatMap(({ column, of }) => [
      [`a_${column}`, of(a)] as const,
      [`b_${column}`, of(b)] as const,
    ]);
    return [{ seed: firstSeed + at, ...Object.fromEntries(cells) }];
  });
}

/** Formats the rows as CSV if the file name ends in `.csv`, and as JSON lines otherwise. */
export function formatMetricsRows(rows: readonly MetricsRow[], file: string): string {
  if (!file.endsWith(".csv")) return rows.map((row) => `${JSON.stringify(row)}\n`).join("");
  const lines = rows.map((row) => Object.values(row).join(","));
  return [Object.keys(rows[0] ?? {}).join(","), ...lines].map((line) => `${line}\n`).join("");
}
