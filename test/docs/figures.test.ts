/** Checks that benchmark results quoted in the documentation match their source pages, and tests the checker itself. */
import { expect, test } from "vitest";
import { BENCHMARKS, MEASURED, repeated, strayRates, unmeasured } from "./figures.ts";
import { pageOf } from "./markdown.ts";
import { readPages } from "./tree.ts";

const pages = readPages();

test("every quoted benchmark figure appears on a benchmark page", () => {
  expect(pages.find(({ path }) => path === "README.md")?.sections.has("figures")).toBe(true);
  expect(unmeasured(pages)).toEqual([]);
  expect(strayRates(pages)).toEqual([]);
});

test("no benchmark command or result row is duplicated", () => {
  expect(repeated(pages)).toEqual([]);
});

const table = "| Work | Time | Memory |\n| --- | --- | --- |\n| upload of 20,000 files | 2.59 s | 96 MiB |";
const measured = `# Performance\n\n\`\`\`\nnpm run bench\n\`\`\`\n\n${table}\n`;
const of = (readme: string, performance = measured) => [
  pageOf("README.md", readme),
  pageOf(MEASURED, performance),
];

test.each([
  ["## Figures\n\n- 20000 files take 2.6 s\n\n## Other\n\n7.5 of 8", []],
  ["## Figures\n\n- 20,000 files take 2.5 s", ["2.5"]],
  ["It takes 2.59 s ([measured](docs/performance.md)).\n\nIt has 12 options.", []],
  ["It takes 3.1 s ([measured](docs/performance.md)).", ["3.1"]],
])("compares quoted figures with the measured ones, allowing for rounding: %j", (readme, wrong) => {
  expect(unmeasured(of(readme))).toEqual(
    wrong.map((number) => expect.stringContaining(`README.md: ${number} is not in ${MEASURED}`)),
  );
});

test("checks a figure against the page that its paragraph links to", () => {
  const quoting = (text: string) => [pageOf(MEASURED, text), pageOf(BENCHMARKS, measured)];
  expect(unmeasured(quoting("It [uses](dev/benchmarks.md) 96 MiB."))).toEqual([]);
  expect(unmeasured(quoting("It [uses](dev/benchmarks.md) 97 MiB."))).toEqual([
    expect.stringContaining(`${MEASURED}: 97 is not in ${BENCHMARKS}`),
  ]);
  expect(repeated(quoting(table))).toEqual(["upload of 20,000 files | 2.59 s | 96 MiB"]);
});

test("reports a throughput figure that has no link to its source", () => {
  expect(strayRates(of("It reads 900 MB/s.\n\n## Figures\n\nIt reads 96 MB/s."))).toEqual([
    "README.md: It reads 900 MB/s.",
  ]);
});

test("reports a duplicated benchmark command, and a result row that appears on two pages", () => {
  expect(repeated(of("# Ciruela"))).toEqual([]);
  expect(repeated(of("# Ciruela", `${measured}\n\`\`\`\nnpm run bench\n\`\`\`\n`))).toEqual([
    "npm run bench",
  ]);
  expect(repeated(of(table))).toEqual(["upload of 20,000 files | 2.59 s | 96 MiB"]);
});
