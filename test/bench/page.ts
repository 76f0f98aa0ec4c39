/** The part of docs/performance.md that `npm run bench -- --write-docs` writes. */
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const PAGE = fileURLToPath(new URL("../../docs/performance.md", import.meta.url));
const BEGIN = "<!-- measured: written by `npm run bench -- --write-docs` -->\n";
const END = "<!-- end of what is measured -->\n";

export type Measured = {
  readonly machine: string;
  /** Rows that could not be measured. */
  readonly failed: readonly string[];
  /** Tables of Markdown. */
  readonly targets: string;
  readonly costs: string;
};

/** The machine stands first, since the whole page names it nowhere else. */
export function measuredText({ machine, failed, targets, costs }: Measured): string {
  return [
    `Machine: ${machine}.`,
    "## Uploads",
    "```\nnpm run bench\n```",
    ...(failed.length === 0 ? [] : [`Failed, so not in these tables: ${failed.join(", ")}.`]),
    targets.trim(),
    costs.trim(),
  ].join("\n\n");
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
