/** The metrics that `compare` takes from each run, and their export as CSV or JSON lines with one row per seed. */
import { writeFile } from "node:fs/promises";
import type { Finding } from "../check/check.ts";
import { SECOND } from "../world/timeline.ts";
import { Usage } from "./command.ts";

export type Measure = {
  readonly name: string;
  /** The metric's column name in `--rows` output. */
  readonly column: string;
  readonly of: (finding: Finding) => number;
};

const MEASURES: readonly Measure[] = [
  {
    name: "seconds to agree",
    column: "seconds_to_agree",
    of: ({ convergedAfter }) => (convergedAfter ?? 0) / SECOND,
  },
  { name: "datagrams", column: "datagrams", of: ({ sent }) => sent?.datagrams ?? 0 },
  { name: "kB sent", column: "kb_sent", of: ({ sent }) => (sent?.bytes ?? 0) / 1_000 },
];

/** Returns the standard metrics, plus a count for each of the given trace events. */
export function measuresOf(marks: readonly string[]): readonly Measure[] {
  const counts = marks.map((mark) => ({
    name: mark,
    column: mark,
    of: ({ marks: seen }: Finding): number => seen[mark] ?? 0,
  }));
  return [...MEASURES, ...counts];
}

export const FAILED: Measure = {
  name: "failing seeds",
  column: "failed",
  of: ({ trouble }) => (trouble === null ? 0 : 1),
};

export type Row = Readonly<Record<string, number>>;

/** Returns one row per seed: `seed`, then each metric for both variants, prefixed with `a_` and `b_`. */
export function rowsOf(
  [left, right]: readonly [readonly Finding[], readonly Finding[]],
  first: number,
  measures: readonly Measure[],
): readonly Row[] {
  return left.flatMap((a, at) => {
    const b = right[at];
    if (b === undefined) return [];
    const cells = [FAILED, ...measures].flatMap(({ column, of }) => [
      [`a_${column}`, of(a)] as const,
      [`b_${column}`, of(b)] as const,
    ]);
    return [{ seed: first + at, ...Object.fromEntries(cells) }];
  });
}

/** Formats the rows as CSV if the file name ends in `.csv`, and as JSON lines otherwise. */
export function printRows(rows: readonly Row[], file: string): string {
  if (!file.endsWith(".csv")) return rows.map((row) => `${JSON.stringify(row)}\n`).join("");
  const lines = rows.map((row) => Object.values(row).join(","));
  return [Object.keys(rows[0] ?? {}).join(","), ...lines].map((line) => `${line}\n`).join("");
}

/** Writes the rows to `file`. Throws `Usage` if the file cannot be written. */
export async function writeRows(file: string, rows: readonly Row[]): Promise<void> {
  await writeFile(file, printRows(rows, file)).catch((error: unknown) => {
    throw new Usage(`${file} cannot be written: ${String(error)}`);
  });
}
