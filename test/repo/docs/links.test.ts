/** Checks the links and file paths in the documentation, and tests the checker itself. */
import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { findBrokenLinks, findMissingFiles } from "./link-checker.ts";
import { parseMarkdown, slugOf } from "./markdown-parser.ts";
import { readPages } from "./read-pages.ts";

const pages = readPages();

test("every relative link in the documentation points to an existing file and heading", () => {
  expect(pages.flatMap(({ links }) => links).length).toBeGreaterThan(3);
  expect(findBrokenLinks(pages, existsSync)).toEqual([]);
});

test("every repository path mentioned in the documentation exists", () => {
  expect(findMissingFiles(pages, existsSync)).toEqual([]);
});

const files = new Set(["README.md", "docs/a.md", "docs/dev/b.md", "docs/picture.png", "test/x.ts"]);
const checkLinks = (text: string) =>
  findBrokenLinks(
    [
      parseMarkdown("docs/a.md", `# Top\n\n## Two words\n\n${text}\n`),
      parseMarkdown("docs/dev/b.md", "# `b`: its use\n\n## Same\n\n## Same\n\n```\n# no heading\n```\n"),
    ],
    (path) => files.has(path),
  );

test.each([
  "[b](dev/b.md)",
  "[b](dev/b.md#b-its-use) and [b](dev/b.md#same-1)",
  "[here](#two-words)",
  '[up](../README.md), ![picture](picture.png), <a href="dev/b.md">b</a>',
  "[far](https://example.org/nothing#x)",
  "`[code](missing.md)`",
  "```\n[code](missing.md)\n```",
  "[b][1]\n\n[1]: dev/b.md#same",
])("the link checker reports no error for %s", (text) => {
  expect(checkLinks(text)).toEqual([]);
});

test.each([
  ["[b](b.md)", "no such file"],
  ["[`code`](dev/missing.md)", "no such file"],
  ["![picture](dev/picture.png)", "no such file"],
  ['<img src="missing.png">', "no such file"],
  ["[out](../../README.md)", "no such file"],
  ["[b][1]\n\n[1]: missing.md", "no such file"],
  ["[here](#two)", "no such heading"],
  ["[b](dev/b.md#same-2)", "no such heading"],
  ["[b](dev/b.md#no-heading)", "no such heading"],
  ["[b](dev/b.md#Same)", "no such heading"],
])("reports a broken link: %s", (text, reason) => {
  expect(checkLinks(text)).toEqual([expect.stringMatching(new RegExp(`^docs/a\\.md:\\d+: .*: ${reason}$`))]);
});

test("the docs checker reports a repository path that does not exist, but ignores placeholders and globs", () => {
  const checkPaths = (text: string) =>
    findMissingFiles([parseMarkdown("docs/a.md", text)], (path) => files.has(path));
  expect(checkPaths("`test/x.ts` `docs/NAME.md` `test/*.ts` `/docs/y` `npm run test/y.ts`")).toEqual([]);
  expect(checkPaths("see\n`test/y.ts`")).toEqual(["docs/a.md:2: test/y.ts: no such file"]);
});

/** The expected anchors follow GitHub's rules for headings. */
test.each([
  ["Sizes, and why", "sizes-and-why"],
  ["`ciruela sync --json`", "ciruela-sync---json"],
  ["What is *not* promised?", "what-is-not-promised"],
  ["`NAME.new.state` & co", "namenewstate--co"],
  ["Files_of_a_name", "files_of_a_name"],
  ["A [link](x.md) in it", "a-link-in-it"],
  ["0.6.12 → 1.0: Größe", "0612--10-größe"],
])("converts the heading %s to the anchor %s", (heading, slug) => {
  expect(slugOf(heading)).toBe(slug);
});
