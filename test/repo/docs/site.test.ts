/** Checks the manual's front page, the README's animation, and that the site's tools stay out of the packages. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, posix } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { listManualFiles, SITE_TOOL_NAMES } from "../../../adapters/demo/manual-files.ts";
import { Terminal } from "../../../packaging/screencast/terminal.ts";
import { readPages } from "./read-pages.ts";

const FRONT_PAGE = "docs/README.md";

test("the manual's front page, from which the site's navigation derives, links to every page once", () => {
  const links = readPages().find(({ path }) => path === FRONT_PAGE)?.links ?? [];
  const linked = links.map(({ to }) => posix.join("docs", to)).filter((path) => path.startsWith("docs/"));
  const pages = listManualFiles().filter((path) => path.endsWith(".md") && path !== FRONT_PAGE);
  expect(linked.toSorted()).toEqual(pages);
});

test("the list of the manual's files omits the site's tools", () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-manual-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const file of [
    "a.md",
    "dev/b.png",
    "package.json",
    "node_modules/c/README.md",
    ".vitepress/pages/a.md",
  ]) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    writeFileSync(join(directory, file), "");
  }
  expect(listManualFiles(directory)).toEqual([`${directory}/a.md`, `${directory}/dev/b.png`]);
});

test("the npm package omits the site's tools, and the root's lock file omits its generator", () => {
  const { files } = JSON.parse(readFileSync("package.json", "utf8")) as { readonly files: readonly string[] };
  expect(files).toEqual(expect.arrayContaining(SITE_TOOL_NAMES.map((name) => `!docs/${name}`)));
  expect(readFileSync("package-lock.json", "utf8")).not.toContain("vitepress");
});

test("the site's lock file names no registry", () => {
  expect(readFileSync("docs/package-lock.json", "utf8")).not.toContain('"resolved"');
});

test("the README's animation is small, and shows a deployment, a failed canary and a rollback", () => {
  const svg = readFileSync("docs/screencast.svg", "utf8");
  expect(svg.length).toBeLessThan(40_000);
  expect(svg.replaceAll(/<[^>]*>/g, "")).toMatch(/Deployed [^]* after hook failed on web1 [^]*Rolled back /);
});

test("the screencast's terminal records how long a progress display was visible before it was erased", () => {
  const terminal = new Terminal(10);
  terminal.write("start\r\nbar\r\nhosts", 1);
  terminal.write("\r\u001b[1A\u001b[J\u001b[32mall\u001b[39m are deployed\r\n", 2);
  const lines = terminal.lines.map(({ row, cells, fromMs, untilMs }) => [
    row,
    cells.map(({ character }) => character).join(""),
    fromMs,
    untilMs,
  ]);
  expect(lines).toEqual([
    [0, "start", 1, null],
    [1, "bar", 1, 2],
    [2, "hosts", 1, 2],
    [1, "all are ", 2, null],
    [2, "deployed", 2, null],
  ]);
  expect(() => terminal.write("\u001b[2J", 3)).toThrow("unsupported control sequence");
});
