/** Generates the results section of docs/performance.md for `npm run bench -- --write-docs`. */
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const PAGE = fileURLToPath(new URL("../../docs/performance.md", import.meta.url));
const BEGIN = "<!-- measured: written by `npm run bench -- --write-docs` -->\n";
const END = "<!-- end of what is measured -->\n";

/** IDs of the benchmarks that appear in the table in docs/performance.md. */
export const HEADLINE_ROWS = "first,changed,large,small";
export const HEADLINE_ROUNDS = 3;

export type Measured = {
  readonly machine: string;
  readonly rounds: number;
  /** The results, formatted as a Markdown table. */
  readonly table: string;
};

export function measuredText({ machine, rounds, table }: Measured): string {
  const command = `npm run bench -- --only ${HEADLINE_ROWS} --rounds ${rounds}`;
  return [`\`\`\`sh\n${command}\n\`\`\``, table.trim(), `Machine: ${machine}.`].join("\n\n");
}

/** Returns `page` with the text between the `BEGIN` and `END` markers replaced by `text`. */
export function withMeasured(page: string, text: string): string {
  const from = page.indexOf(BEGIN);
  const end = page.indexOf(END, from);
  if (from < 0 || end < 0) throw new Error(`docs/performance.md lacks the line ${from < 0 ? BEGIN : END}`);
  return `${page.slice(0, from)}${BEGIN}\n${text.trim()}\n\n${page.slice(end)}`;
}

export function writePage(text: string): void {
  writeFileSync(PAGE, withMeasured(readFileSync(PAGE, "utf8"), text));
}
