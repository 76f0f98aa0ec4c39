/** Tables for people: right-aligned columns that are also the cells of a Markdown table. */

export function rowOf(cells: readonly string[], widths: readonly number[]): string {
  return `| ${cells.map((cell, at) => cell.padStart(widths[at] ?? 0)).join(" | ")} |`;
}

/** A table of a page. */
export function markdownOf(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const all = [head, head.map(() => "---"), ...rows];
  return all
    .map((cells) =>
      rowOf(
        cells.map((cell) => cell.replaceAll("|", "\\|")),
        [],
      ),
    )
    .join("\n");
}
