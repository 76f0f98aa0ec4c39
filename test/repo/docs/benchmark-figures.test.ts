/** Checks that benchmark results quoted in the documentation match their source pages, and tests the checker itself. */
import { expect, test } from "vitest";
import {
  BENCHMARKS_PAGE,
  PERFORMANCE_PAGE,
  findDuplicateResults,
  findUncitedRates,
  findUnsupportedFigures,
} from "./benchmark-figure-checker.ts";
import { parseMarkdown } from "./markdown-parser.ts";
import { readPages } from "./read-pages.ts";

const pages = readPages();

test("every benchmark figure quoted in the documentation also appears on a page of benchmark results", () => {
  expect(pages.find(({ path }) => path === "README.md")?.sections.has("figures")).toBe(true);
  expect(findUnsupportedFigures(pages)).toEqual([]);
  expect(findUncitedRates(pages)).toEqual([]);
});

test("the documentation shows each benchmark command and each row of results only once", () => {
  expect(findDuplicateResults(pages)).toEqual([]);
});

const table = "| Work | Time | Memory |\n| --- | --- | --- |\n| upload of 20,000 files | 2.59 s | 96 MiB |";
const performancePage = `# Performance\n\n\`\`\`\nnpm run bench\n\`\`\`\n\n${table}\n`;
const pagesWith = (readme: string, performance = performancePage) => [
  parseMarkdown("README.md", readme),
  parseMarkdown(PERFORMANCE_PAGE, performance),
];

test.each([
  ["## Figures\n\n- 20000 files take 2.6 s\n\n## Other\n\n7.5 of 8", []],
  ["## Figures\n\n- 20,000 files take 2.5 s", ["2.5"]],
  ["It takes 2.59 s ([measured](docs/performance.md)).\n\nIt has 12 options.", []],
  ["It takes 3.1 s ([measured](docs/performance.md)).", ["3.1"]],
])(
  "the docs checker reports a quoted benchmark figure only if it differs from the measured one by more than rounding: %j",
  (readme, mismatches) => {
    expect(findUnsupportedFigures(pagesWith(readme))).toEqual(
      mismatches.map((number) =>
        expect.stringContaining(`README.md: ${number} is not in ${PERFORMANCE_PAGE}`),
      ),
    );
  },
);

test("the docs checker compares a quoted benchmark figure with the results page that its paragraph links to", () => {
  const quoting = (text: string) => [
    parseMarkdown(PERFORMANCE_PAGE, text),
    parseMarkdown(BENCHMARKS_PAGE, performancePage),
  ];
  expect(findUnsupportedFigures(quoting("It [uses](dev/benchmarks.md) 96 MiB."))).toEqual([]);
  expect(findUnsupportedFigures(quoting("It [uses](dev/benchmarks.md) 97 MiB."))).toEqual([
    expect.stringContaining(`${PERFORMANCE_PAGE}: 97 is not in ${BENCHMARKS_PAGE}`),
  ]);
  expect(findDuplicateResults(quoting(table))).toEqual(["upload of 20,000 files | 2.59 s | 96 MiB"]);
});

test("the docs checker reports a throughput figure that has no link to benchmark results", () => {
  expect(findUncitedRates(pagesWith("It reads 900 MB/s.\n\n## Figures\n\nIt reads 96 MB/s."))).toEqual([
    "README.md: It reads 900 MB/s.",
  ]);
});

test("reports a duplicated benchmark command, and a result row that appears on two pages", () => {
  expect(findDuplicateResults(pagesWith("# Ciruela"))).toEqual([]);
  expect(
    findDuplicateResults(pagesWith("# Ciruela", `${performancePage}\n\`\`\`\nnpm run bench\n\`\`\`\n`)),
  ).toEqual(["npm run bench"]);
  expect(findDuplicateResults(pagesWith(table))).toEqual(["upload of 20,000 files | 2.59 s | 96 MiB"]);
});
