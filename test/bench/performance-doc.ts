/** Generates the results section of docs/performance.md for `npm run bench -- --write-docs`. */
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const DOC_PATH = fileURLToPath(new URL("../../docs/performance.md", import.meta.url));
const BEGIN_MARKER = "<!-- measured: written by `npm run bench -- --write-docs` -->\n";
const END_MARKER = "<!-- end of what is measured -->\n";

/** IDs of the benchmarks that appear in the table in docs/performance.md. */
export const HEADLINE_ROWS = "first,changed,large,small";
export const HEADLINE_ROUNDS = 3;

export type HeadlineResults = {
  readonly machine: string;
  readonly rounds: number;
  /** The results, formatted as a Markdown table. */
  readonly table: string;
};

export function formatResultsSection({ machine, rounds, table }: HeadlineResults): string {
  const command = `npm run bench -- --only ${HEADLINE_ROWS} --rounds ${rounds}`;
  return [`\`\`\`sh\n${command}\n\`\`\``, table.trim(), `Machine: ${machine}.`].join("\n\n");
}

/** Returns `page` with the text between the `BEGIN_MARKER` and `END_MARKER` markers replaced by `text`. */
export function replaceResultsSection(page: string, text: string): string {
  const from = page.indexOf(BEGIN_MARKER);
  const end = page.indexOf(END_MARKER, from);
  if (from < 0 || end < 0)
    throw new Error(`docs/performance.md is missing the line ${from < 0 ? BEGIN_MARKER : END_MARKER}`);
  return `${page.slice(0, from)}${BEGIN_MARKER}\n${text.trim()}\n\n${page.slice(end)}`;
}

export function writePerformanceDoc(text: string): void {
  writeFileSync(DOC_PATH, replaceResultsSection(readFileSync(DOC_PATH, "utf8"), text));
}
