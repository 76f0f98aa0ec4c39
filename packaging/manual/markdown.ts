/** Markdown formatting for the generated sections of the reference. Each function returns whole blocks without a final newline. */

const COLUMNS = 140;

export type MarkdownRow = readonly string[];

export function code(text: string): string {
  return `\`${text}\``;
}

/** Links to the section of a client command from within `docs/reference/cli.md`. */
export function commandLink(name: string): string {
  return `[${code(name)}](#ciruela-${name})`;
}

/**
 * Turns a fragment of program text into a sentence. Options become code spans, names of pages become links, and other Markdown
 * syntax is escaped.
 */
export function sentence(text: string): string {
  const escaped = text
    .split(/(`[^`]*`)/)
    .map((part) =>
      part.startsWith("`")
        ? part
        : part
            .replace(/[*<]/g, "\\$&")
            .replace(/\bdocs\/([\w/-]+\.md(?:#[\w-]+)?)/g, "[$1](../$1)")
            .replace(/(?<![\w-])(--[a-z][\w-]*|-[a-z]\b)/g, "`$1`"),
    )
    .join("");
  // A first word such as `ciruela-server`, `server.yaml` or `stdout` is a name, and keeps its case.
  const capitalised = escaped.replace(/^(?!std)[a-z](?=[a-z]*(?:[ ,:;]|$))/, (letter) =>
    letter.toUpperCase(),
  );
  return /[.?]$/.test(capitalised) ? capitalised : `${capitalised}.`;
}

/** Wraps text at spaces outside code spans. No line starts with a character that Markdown would read as a list or heading. */
export function paragraph(text: string): string {
  const lines: string[] = [];
  for (const word of text.match(/(?:`[^`]*`|\S)+/g) ?? []) {
    const last = lines.at(-1);
    const fits = last !== undefined && (last.length + word.length < COLUMNS || /^[-+#>\d]/.test(word));
    if (fits) lines[lines.length - 1] = `${last} ${word}`;
    else lines.push(word);
  }
  return lines.join("\n");
}

export function table(head: MarkdownRow, rows: readonly MarkdownRow[]): string {
  const line = (row: MarkdownRow): string =>
    `| ${row.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [head, head.map(() => "---"), ...rows].map(line).join("\n");
}

/** Joins the rows that differ only in their first cell. */
export function mergeEqualRows(rows: readonly MarkdownRow[]): readonly MarkdownRow[] {
  const merged = new Map<string, MarkdownRow>();
  for (const [name = "", ...cells] of rows) {
    const key = cells.join("\n");
    const [earlier] = merged.get(key) ?? [];
    merged.set(key, [earlier === undefined ? name : `${earlier}, ${name}`, ...cells]);
  }
  return [...merged.values()];
}

export function blocks(parts: readonly string[]): string {
  return parts.join("\n\n");
}
