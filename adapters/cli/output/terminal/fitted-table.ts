/**
 * Fits a table into the terminal's width with one line per row.
 *
 * Each table lists the ways in which it can shrink, least harmful first, and they are applied until it fits. Cells must
 * already be escaped, since escaping changes their width.
 */
import { alignColumns, COLUMN_GAP, renderTable } from "../../../client/report/format.ts";
import { displayWidthOf } from "../../../client/report/text-formatting.ts";

/** A text, or a text and its abbreviation. An abbreviation puts the part that must survive truncation first. */
export type Cell = string | readonly [full: string, short: string];

/** Abbreviates a column, omits it, or truncates it to no less than a width. */
export type Reduction<Header extends string> = readonly [Header, "abbreviate" | "omit" | number];

const ELLIPSIS = "...";
const DETAILS_HINT = "Use --plain to see the full details.";

/** Returns the table, and a hint if text is missing from it. In a very narrow terminal, each row becomes a block of lines. */
export function fitTable<Header extends string>(
  headers: readonly Header[],
  rows: readonly (readonly Cell[])[],
  reductions: readonly Reduction<NoInfer<Header>>[],
  terminalColumns: number,
): { readonly lines: readonly string[]; readonly hints: readonly string[] } {
  const textOf = (cell: Cell = "", form: 0 | 1 = 0): string => (typeof cell === "string" ? cell : cell[form]);
  const columnOf = (header: Header, form: 0 | 1): Column => {
    const texts = rows.map((row) => textOf(row[headers.indexOf(header)], form));
    const widest = texts.reduce((width, text) => Math.max(width, displayWidthOf(text)), 0);
    const needed = widest === 0 ? 0 : Math.max(widest, header.length);
    return { header, texts, needed, width: needed };
  };
  const columns = headers.map((header) => columnOf(header, 0));
  const shown = (): readonly Column[] => columns.filter(({ width }) => width > 0);
  const spareWidth = (): number =>
    shown().reduce(
      (left, { width }) => left - width - COLUMN_GAP.length,
      terminalColumns + COLUMN_GAP.length,
    );
  const truncations: (readonly [Column, before: number])[] = [];
  for (const [header, reduction] of reductions) {
    const column = columns[headers.indexOf(header)];
    if (column === undefined || spareWidth() >= 0) break;
    if (reduction === "abbreviate") Object.assign(column, columnOf(header, 1));
    else if (reduction === "omit") column.width = 0;
    else {
      truncations.unshift([column, column.width]);
      column.width = Math.min(column.width, Math.max(reduction, header.length));
    }
  }
  if (spareWidth() < 0) {
    const fullRows = rows.map((row) => row.map((cell) => textOf(cell)));
    return { lines: renderTable(headers, fullRows, terminalColumns), hints: [] };
  }
  // The last reduction may have freed more than was needed.
  for (const [column, before] of truncations)
    if (column.width > 0) column.width = Math.min(before, column.needed, column.width + spareWidth());
  const visible = shown();
  const body = rows.map((_, at) => visible.map(({ texts, width }) => truncate(texts[at] ?? "", width)));
  return {
    lines: alignColumns([visible.map(({ header }) => header), ...body]),
    hints: columns.some(({ width, needed }) => width < needed) ? [DETAILS_HINT] : [],
  };
}

/** A column without text, or one that was omitted, has no width. */
type Column = {
  readonly header: string;
  readonly texts: readonly string[];
  readonly needed: number;
  width: number;
};

/** Cuts a text between two graphemes, so that no accent or part of an emoji is left behind. */
function truncate(text: string, width: number): string {
  if (displayWidthOf(text) <= width) return text;
  let start = "";
  for (const { segment } of new Intl.Segmenter().segment(text)) {
    if (displayWidthOf(start + segment) > width - ELLIPSIS.length) break;
    start += segment;
  }
  return start.trimEnd() + ELLIPSIS;
}
