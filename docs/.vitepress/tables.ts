/** Marks up the manual's tables: anchors for entries (see `entries.ts`), and the classes and labels that the style sheet lays out. */
import type { MarkdownRenderer } from "vitepress";
import { entryAnchorOf, namesOf } from "./entries.ts";

type Token = ReturnType<MarkdownRenderer["parse"]>[number];
type Cell = { readonly open: Token; readonly content: Token };
type Row = { readonly open: Token; readonly cells: Cell[] };

/** The first column heading of a table whose rows are entries. */
const ENTRY_HEADING = /^(?:Alert|Code|Event|Key|Key of .*|Metric|Option|Problem|Variable|cause)$/;
/** A table with a longer cell is prose, which a phone shows as one block per row. */
const SHORT_CELL_LENGTH_MAX = 60;
/** A table with more columns needs smaller type to fit beside both sidebars. */
const COLUMNS_MAX = { prose: 3, figures: 5 };
const LONG_WORD = /\S{24,}/g;

/** Lets a long path or name wrap after its separators, so that it does not take the width of the other columns. */
export function allowLineBreaks(escapedText: string): string {
  return escapedText.replaceAll(LONG_WORD, (word) => word.replaceAll(/(?<=\w[/\\_])/g, "<wbr>"));
}

function textOf({ content }: Cell): string {
  return (content.children ?? []).map((child) => child.content).join("");
}

function codeSpansOf({ content }: Cell): readonly string[] {
  return (content.children ?? []).filter(({ type }) => type === "code_inline").map((span) => span.content);
}

function markTable(table: Token, [head, ...body]: readonly Row[], section: string): void {
  const labels = head?.cells.map(textOf) ?? [];
  const hasEntries = ENTRY_HEADING.test(labels[0] ?? "");
  const cells = body.flatMap((row) => row.cells);
  const kind =
    hasEntries || cells.some((cell) => textOf(cell).length > SHORT_CELL_LENGTH_MAX) ? "prose" : "figures";
  table.attrJoin("class", kind);
  if (labels.length > COLUMNS_MAX[kind]) table.attrJoin("class", "wide");
  for (const row of body) {
    for (const [at, { open }] of row.cells.entries()) open.attrSet("data-label", labels[at] ?? "");
    const title = hasEntries && row.cells[0] !== undefined ? codeSpansOf(row.cells[0]).join(", ") : "";
    if (title === "") continue;
    const names = namesOf(title);
    row.open.attrSet("id", entryAnchorOf(section, names.find((name) => !/^-\w$/.test(name)) ?? title));
    row.open.attrSet("data-entry", title);
  }
}

export function markTables(markdown: MarkdownRenderer): void {
  // The theme's own rule drops the table's attributes.
  markdown.renderer.rules["table_open"] = (tokens, at, options, _env, renderer) => {
    tokens[at]?.attrSet("tabindex", "0");
    return renderer.renderToken(tokens, at, options);
  };
  markdown.core.ruler.push("mark_tables", ({ tokens }) => {
    let section = "";
    let table: { readonly open: Token; readonly rows: Row[] } | undefined;
    for (const [at, token] of tokens.entries()) {
      const content = tokens[at + 1];
      if (token.type === "heading_open") section = token.attrGet("id") ?? "";
      else if (token.type === "table_open") table = { open: token, rows: [] };
      else if (token.type === "tr_open") table?.rows.push({ open: token, cells: [] });
      else if (/^t[hd]_open$/.test(token.type) && content)
        table?.rows.at(-1)?.cells.push({ open: token, content });
      else if (token.type === "table_close" && table) markTable(table.open, table.rows, section);
    }
  });
}
