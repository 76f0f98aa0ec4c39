/** Reads and parses all documentation pages in the repository. */
import { readFileSync } from "node:fs";
import { listManualFiles } from "../../../adapters/demo/manual-files.ts";
import { type MarkdownPage, parseMarkdown } from "./markdown-parser.ts";

export function readPages(): readonly MarkdownPage[] {
  const names = [...listManualFiles(), ...listManualFiles("examples")].filter((name) => name.endsWith(".md"));
  return ["README.md", "CHANGELOG.md", "SECURITY.md", ...names].map((path) =>
    parseMarkdown(path, readFileSync(path, "utf8")),
  );
}
