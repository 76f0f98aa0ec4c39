/** Reads the code blocks of one section of `docs/recipes.md`, and tracks which of them a test has used. */
import { readFileSync } from "node:fs";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";

const PAGE = "docs/recipes.md";
/** A comment that names the block's file, in its first line or after `#!`. */
const FILE_COMMENT = /^(?:#!.*\n)?# ((?:ciruela-clusters)?\/\S+)\n/;

export class RecipeSection {
  /** The content of each file that the section prints, by its path on a server. */
  readonly files = new Map<string, string>();
  readonly #commands: string[] = [];
  readonly #used = new Set<string>();

  constructor(heading: string, transform: (text: string) => string = (text) => text) {
    const section = readFileSync(PAGE, "utf8")
      .split(/^## /m)
      .find((each) => each.startsWith(`${heading}\n`));
    if (section === undefined) throw new Error(`${PAGE} has no section "${heading}"`);
    for (const { language, text } of parseMarkdown(PAGE, transform(section)).code) {
      if (language === null) continue;
      const path = FILE_COMMENT.exec(text)?.[1];
      if (path === undefined) this.#commands.push(text);
      else this.files.set(path.replace("ciruela-clusters/NAME", "/etc/ciruela"), `${text}\n`);
    }
  }

  /** Returns the only block of commands that contains `word`. */
  command(word: string): string {
    const [found, ...others] = this.#commands.filter((text) => text.includes(word));
    if (found === undefined || others.length > 0) throw new Error(`not exactly one block contains "${word}"`);
    this.#used.add(found);
    return found;
  }

  get unusedCommands(): readonly string[] {
    return this.#commands.filter((text) => !this.#used.has(text));
  }
}
