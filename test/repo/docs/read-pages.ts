/** Reads and parses all documentation pages in the repository. */
import { readdirSync, readFileSync } from "node:fs";
import { type MarkdownPage, parseMarkdown } from "./markdown-parser.ts";

export function readPages(): readonly MarkdownPage[] {
  const names = readdirSync("docs", { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => `docs/${name}`)
    .toSorted((a, b) => (a < b ? -1 : 1));
  return ["README.md", "CHANGELOG.md", "SECURITY.md", ...names].map((path) =>
    parseMarkdown(path, readFileSync(path, "utf8")),
  );
}
