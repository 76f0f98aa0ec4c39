/** Reads Markdown tables from the documentation, for tests that compare them with the source code. */
import { readFileSync } from "node:fs";

/** The raw text of each cell in a table row. */
export type TableRow = readonly string[];

/** Returns the rows of the first table under a heading, without the header row. */
export function tableBelow(page: string, heading: string): readonly TableRow[] {
  const lines = readFileSync(page, "utf8").split("\n");
  const start = lines.findIndex((line) => /^#+ /.test(line) && line.replace(/^#+ /, "") === heading);
  if (start < 0) throw new Error(`${page} has no heading "${heading}"`);
  const rest = lines.slice(start + 1);
  const end = rest.findIndex((line) => line.startsWith("#"));
  const section = end < 0 ? rest : rest.slice(0, end);
  const first = section.findIndex((line) => line.startsWith("|"));
  if (first < 0) throw new Error(`${page} has no table below "${heading}"`);
  const after = section.findIndex((line, at) => at > first && !line.startsWith("|"));
  return section.slice(first + 2, after < 0 ? undefined : after).map((line) =>
    line
      .slice(1, line.lastIndexOf("|"))
      .split(" | ")
      .map((cell) => cell.trim()),
  );
}

/** Returns the contents of the inline code spans in a table cell. */
export function codeSpansOf(cell: string | undefined): readonly string[] {
  return Array.from((cell ?? "").matchAll(/`([^`]+)`/g), ([, code]) => code ?? "");
}
