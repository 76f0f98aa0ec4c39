/** Parses the configuration examples of the guides with the server's own parsers, so that a reader can paste them. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parseDirectoryFile } from "../../../adapters/daemon/config/directory-file.ts";
import { formatConfigProblem } from "../../../adapters/config/config-problem.ts";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { parseMarkdown } from "./markdown-parser.ts";

/** The guides tell the reader to append directory settings to this file. */
const PACKAGED_DIRECTORY = readFileSync("packaging/etc/configs/site.yaml", "utf8");

/** Returns the YAML block of a page that sets `option`. */
function findExample(page: string, option: string): string {
  const found = parseMarkdown(page, readFileSync(page, "utf8")).code.find(
    ({ language, text }) => language === "yaml" && text.includes(`${option}:`),
  );
  if (found === undefined) throw new Error(`${page} has no example that sets ${option}`);
  const indent = /^ */.exec(found.text)?.[0] ?? "";
  return `${found.text.replaceAll(new RegExp(`^${indent}`, "gm"), "")}\n`;
}

test.each([["docs/cluster.md", "keep-recent"]])(
  "the example in %s that sets %s is a valid directory configuration",
  (page, option) => {
    const text = PACKAGED_DIRECTORY + findExample(page, option);
    const parsed = parseDirectoryFile("site.yaml", "site", Buffer.from(text));
    expect((parsed.ok ? parsed.warnings : parsed.problems).map(formatConfigProblem)).toEqual([]);
  },
);

test.each([
  ["docs/rollouts.md", "check"],
  ["docs/security.md", "tls-certificate"],
  ["docs/teams.md", "directories"],
  ["docs/reference/modification-times.md", "directories"],
])("the example in %s that sets %s is a valid server.yaml", (page, option) => {
  const parsed = parseServerFile("server.yaml", Buffer.from(findExample(page, option)));
  expect((parsed.ok ? parsed.warnings : parsed.problems).map(formatConfigProblem)).toEqual([]);
});
