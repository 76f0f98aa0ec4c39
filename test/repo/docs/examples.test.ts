/** Checks the pages and the server configuration in `examples/`. Other suites run the examples. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { formatConfigProblem } from "../../../adapters/config/config-problem.ts";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { findBrokenLinks } from "./link-checker.ts";
import { parseMarkdown } from "./markdown-parser.ts";
import { readPages } from "./read-pages.ts";

const NAMES = readdirSync("examples", { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name);
const readPage = (path: string) => parseMarkdown(path, readFileSync(path, "utf8"));
const index = readPage("examples/README.md");

test("every link in the examples points to an existing file and heading", () => {
  const pages = NAMES.map((name) => readPage(`examples/${name}/README.md`));
  expect(findBrokenLinks([...readPages(), index, ...pages], existsSync)).toEqual([]);
});

test.each(NAMES)("the example %s is listed, and its server.yaml causes no warning", (name) => {
  expect(index.links.map(({ to }) => to)).toContain(`${name}/README.md`);
  const parsed = parseServerFile("server.yaml", readFileSync(`examples/${name}/server/ciruela/server.yaml`));
  expect((parsed.ok ? parsed.warnings : parsed.problems).map(formatConfigProblem)).toEqual([]);
});
