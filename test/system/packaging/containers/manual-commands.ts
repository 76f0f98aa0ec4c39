/** Extracts code blocks from `docs/containers.md`, so that the tests run what the manual prints. */
import { readFileSync } from "node:fs";
import { parseMarkdown } from "../../../repo/docs/markdown-parser.ts";

const PAGE = "docs/containers.md";

/** Returns the only fenced block that contains the text. */
export function commandsOf(text: string): string {
  const [block, ...others] = parseMarkdown(PAGE, readFileSync(PAGE, "utf8")).code.filter(
    (each) => each.language !== null && each.text.includes(text),
  );
  if (block === undefined || others.length > 0)
    throw new Error(`${PAGE} needs exactly one block with ${text}`);
  return block.text;
}
