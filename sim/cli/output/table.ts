/** Formats tables with right-aligned columns, which also serve as the rows of a Markdown table. */
import { printLine } from "../command-spec.ts";

type Cells = readonly string[];
export type TableColumn<Row> = readonly [title: string, width: number, cell: (row: Row) => string | number];

/** Formats a complete table, making each column as wide as its widest cell. */
export function formatAlignedTable(titles: Cells, rows: readonly Cells[]): string {
  const all = [titles, ...rows];
  const widths = titles.map((_, at) => Math.max(...all.map((row) => row[at]?.length ?? 0)));
  return all.map((row) => formatRow(row, widths)).join("\n");
}

/** Prints the header immediately and returns a function that prints one row. Use it when rows are slow to compute. */
export function startTable<Row>(columns: readonly TableColumn<Row>[]): (row: Row) => void {
  const widths = columns.map(([, width]) => width);
  const print = (cells: Cells): void => printLine(formatRow(cells, widths));
  print(columns.map(([title]) => title));
  return (row) => print(columns.map(([, , cell]) => String(cell(row))));
}

function formatRow(cells: Cells, widths: readonly number[]): string {
  return `| ${cells.map((cell, at) => cell.padStart(widths[at] ?? 0)).join(" | ")} |`;
}
