/** Extracts the code examples from `docs/applications.md`, so that tests can run them. */
import { readFileSync } from "node:fs";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";

const PAGE = "docs/applications.md";

/** Returns the example for `language`, with the example's directory replaced by `path`. */
export function readDocExample(language: string, path: string): string {
  const found = parseMarkdown(PAGE, readFileSync(PAGE, "utf8")).code.find(
    (each) => each.language === language,
  );
  if (found === undefined) throw new Error(`${PAGE} has no example in ${language}`);
  return `${found.text.replace("/srv/ciruela/site/current", path)}\n`;
}
