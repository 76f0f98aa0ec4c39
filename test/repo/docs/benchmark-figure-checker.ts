/**
 * Checks benchmark figures in the documentation. Each figure appears once, with its command, in `docs/performance.md`
 * or `docs/dev/benchmarks.md`. Another page may quote it, exactly or rounded, in a paragraph that links to its source.
 * A section titled "Figures" implicitly quotes the performance page.
 */
import { basename } from "node:path";
import type { MarkdownPage } from "./markdown-parser.ts";

export const PERFORMANCE_PAGE = "docs/performance.md";
export const BENCHMARKS_PAGE = "docs/dev/benchmarks.md";
const SOURCE_PAGES: readonly string[] = [PERFORMANCE_PAGE, BENCHMARKS_PAGE];
/** Matches figures that can only come from a benchmark: throughput, microseconds and CPU usage. */
const RATE = /\d ?(?:[kMG]i?B\/s|µs)(?![\w/])|\d ?% of a core|times the (?:processor|CPU) time/;

/** Finds quoted figures that do not appear on the page that they cite. */
export function findUnsupportedFigures(pages: readonly MarkdownPage[]): readonly string[] {
  return SOURCE_PAGES.flatMap((path) => {
    const known = pages.flatMap((page) => (page.path === path ? numbersOf(textOf(page)).map(Number) : []));
    return pages.flatMap((page) =>
      quotesIn(page, path).flatMap((quote) =>
        numbersOf(quote)
          .filter((number) => !known.some((value) => isRounded(number, value)))
          .map((number) => `${page.path}: ${number} is not in ${path}: ${quote.trim().slice(0, 80)}`),
      ),
    );
  });
}

/** Finds performance figures in user documentation that do not link to a benchmark page. */
export function findUncitedRates(pages: readonly MarkdownPage[]): readonly string[] {
  return pages.flatMap((page) => {
    if (page.path === PERFORMANCE_PAGE || page.path.startsWith("docs/dev/")) return [];
    const quotes = SOURCE_PAGES.flatMap((source) => quotesIn(page, source));
    return paragraphsOf(page.prose)
      .filter((text) => RATE.test(text) && !quotes.some((quote) => quote.includes(text)))
      .map((text) => `${page.path}: ${text.trim().slice(0, 80)}`);
  });
}

/** Finds benchmark commands and result rows that appear more than once. */
export function findDuplicateResults(pages: readonly MarkdownPage[]): readonly string[] {
  const sources = pages.filter(({ path }) => SOURCE_PAGES.includes(path));
  const commands = sources
    .flatMap(({ code }) => code)
    .filter(({ language }) => language !== null)
    .flatMap(({ text }) => text.split("\n"));
  const sourceRows = sources.flatMap(({ prose }) => rowsOf(prose));
  const others = pages
    .filter((page) => !sources.includes(page))
    .flatMap(({ prose }) => rowsOf(prose))
    .filter((row) => sourceRows.includes(row));
  const isDuplicate = (text: string, at: number, all: readonly string[]): boolean => all.indexOf(text) !== at;
  return [...commands.filter(isDuplicate), ...sourceRows.filter(isDuplicate), ...others];
}

function quotesIn(page: MarkdownPage, source: string): readonly string[] {
  if (page.path === source) return [];
  const link = new RegExp(`\\]\\([^)]*\\b${basename(source, ".md")}\\.md`);
  const linked = paragraphsOf(page.prose).filter((text) => link.test(text));
  const section = source === PERFORMANCE_PAGE ? page.sections.get("figures") : undefined;
  return section === undefined ? linked : [section, ...linked.filter((text) => !section.includes(text))];
}

/** Splits prose into paragraphs, list items and table rows. */
function paragraphsOf(prose: string): readonly string[] {
  return prose.split(/\n\s*\n|\n(?=\s*(?:[-*|]|\d+\.) )/).filter((text) => text.trim() !== "");
}

/** Returns the table rows that contain at least two figures. An empty first cell inherits the value above it. */
function rowsOf(prose: string): readonly string[] {
  let first = "";
  return prose.split("\n").flatMap((line) => {
    if (!line.startsWith("|")) return [];
    const [title = "", ...cells] = line
      .split("|")
      .slice(1, -1)
      .map((cell) => cell.trim());
    if (title !== "") first = title;
    return cells.filter((cell) => /^\d/.test(cell)).length < 2 ? [] : [[first, ...cells].join(" | ")];
  });
}

function textOf({ prose, code }: MarkdownPage): string {
  return [prose, ...code.map(({ text }) => text)].join("\n");
}

/** Extracts numbers without their thousands separators, ignoring digits in identifiers and version strings. */
function numbersOf(text: string): readonly string[] {
  const words = text.replaceAll(/\]\([^)]*\)|`[^`]*`/g, " ");
  return Array.from(words.matchAll(/(?<![\w.])\d[\d,]*(?:\.\d+)?(?![\w]|\.\d)/g), ([number]) =>
    number.replaceAll(",", ""),
  );
}

function isRounded(quoted: string, value: number): boolean {
  return value.toFixed(quoted.split(".")[1]?.length ?? 0) === quoted;
}
