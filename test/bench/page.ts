/** The part of docs/performance.md that `npm run bench -- --write-docs` writes. */
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const PAGE = fileURLToPath(new URL("../../docs/performance.md", import.meta.url));
const BEGIN = "<!-- measured: written by `npm run bench -- --write-docs` -->\n";
const END = "<!-- end of what is measured -->\n";

/** The workloads in the table of the performance page, and the number of rounds of each. */
export const HEADLINE_ROWS = "first,changed,large,small";
export const HEADLINE_ROUNDS = 3;

export type Measured = {
  readonly machine: string;
  readonly rounds: number;
  /** A Markdown table. */
  readonly table: string;
};

export function measuredText({ machine, rounds, table }: Measured): string {
  const command = `npm run bench -- --only ${HEADLINE_ROWS} --rounds ${rounds}`;
  return [`\`\`\`sh\n${command}\n\`\`\``, table.trim(), `Machine: ${machine}.`].join("\n\n");
}

/** @returns the page with another text between the two marks */
export function withMeasured(page: string, text: string): string {
  const from = page.indexOf(BEGIN);
  const end = page.indexOf(END, from);
  if (from < 0 || end < 0) throw new Error(`docs/performance.md lacks the line ${from < 0 ? BEGIN : END}`);
  return `${page.slice(0, from)}${BEGIN}\n${text.trim()}\n\n${page.slice(end)}`;
}

export function writePage(text: string): void {
  writeFileSync(PAGE, withMeasured(readFileSync(PAGE, "utf8"), text));
}
