/** Parses the changes for `ciruela patch`, from command-line options and from the lines of a `--changes` file. */
import { accepted, refused, type Result } from "../../../kernel/result.ts";
import { bytesOf, type ByteString, isMarkdownFence, linesOf, MARKDOWN_FENCE } from "../../../kernel/text.ts";
import { foreignEncoding } from "../../config/text-file.ts";
import { quoted, textOfPath } from "../output/text.ts";
import { parseFileBytes } from "../words/arguments.ts";

/** One change, as the user specified it. */
export type Change = (
  | { readonly kind: "put"; readonly local: ByteString; readonly path: ByteString }
  | { readonly kind: "rename" | "copy"; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: "remove"; readonly path: ByteString }
  | { readonly kind: "set_exec"; readonly path: ByteString; readonly executable: boolean }
) & {
  /** The line number in the `--changes` file. Absent for a change given on the command line. */
  readonly line?: number;
};

export const DIRECTIVES = {
  put: ["LOCAL:PATH", "upload the local file or directory LOCAL to PATH"],
  remove: ["PATH", "remove a file, or a directory with its contents"],
  rename: ["FROM:TO", "rename a file or directory"],
  copy: ["FROM:TO", "copy a file or directory; its contents are not uploaded again"],
  "set-exec": ["PATH", "make a file executable"],
  "clear-exec": ["PATH", "clear a file's executable bit"],
} as const;

/**
 * Parses one change.
 *
 * @param name the option name, without its dashes
 * @param dashes the prefix for the name in error messages, which is empty for a line of a file
 */
export function parseChange(name: string, text: ByteString, dashes: "--" | ""): Result<Change, "usage"> {
  switch (name) {
    case "put": {
      const at = text.lastIndexOf(":/");
      const path = at < 1 ? null : parseFileBytes(part(text, at + 1));
      return path === null
        ? wrong(`expected a form such as ${dashes}put ./file:/path/of/file`)
        : accepted({ kind: name, local: part(text, 0, at), path });
    }
    case "rename":
    case "copy": {
      const at = text.lastIndexOf(":/");
      const from = parseFileBytes(part(text, 0, Math.max(0, at)));
      const to = parseFileBytes(part(text, at + 1));
      return at < 0 || from === null || to === null
        ? wrong(`expected a form such as ${dashes}${name} /old:/new`)
        : accepted({ kind: name, from, to });
    }
    case "remove":
    case "set-exec":
    case "clear-exec": {
      const path = parseFileBytes(text);
      if (path === null) return wrong(`expected a form such as ${dashes}${name} /path/of/file`);
      return accepted(
        name === "remove"
          ? { kind: name, path }
          : { kind: "set_exec", path, executable: name === "set-exec" },
      );
    }
    default:
      return wrong(`unknown change: use one of ${Object.keys(DIRECTIVES).join(", ")}`);
  }
}

function wrong(detail: string): Result<never, "usage"> {
  return refused("usage", detail);
}

function part(text: ByteString, from: number, to?: number): ByteString {
  return text.slice(from, to) as ByteString;
}

/**
 * Parses a changes file with lines of the form `NAME ARGUMENT`, skipping blank lines and comments. Paths need not be
 * valid UTF-8.
 */
export function parseChanges(text: ByteString): Result<readonly Change[], "usage"> {
  const foreign = foreignEncoding("", bytesOf(text));
  if (foreign !== null) return wrong(`${foreign.what}: ${foreign.remedy}`);
  const changes: Change[] = [];
  for (const [at, whole] of linesOf(text).entries()) {
    const line = whole.replace(BLANKS_IN_FRONT, "") as ByteString;
    if (line.trim() === "" || line.startsWith("#")) continue;
    if (isMarkdownFence(line)) return wrong(`line ${at + 1}: ${MARKDOWN_FENCE.what}: ${MARKDOWN_FENCE.remedy}`);
    const [word = ""] = WORD.exec(line) ?? [];
    const argument = line.slice(word.length).replace(BLANKS_IN_FRONT, "") as ByteString;
    const change = parseChange(word.toLowerCase(), argument, "");
    if (!change.ok) {
      const note = /[ \t\xa0]#/.test(line) ? "; comments must be on their own line" : "";
      return wrong(`line ${at + 1}: ${quoted(textOfPath(line))}: ${change.detail}${note}`);
    }
    changes.push({ ...change.value, line: at + 1 });
  }
  return accepted(changes);
}

/**
 * Matches leading spaces, tabs, no-break spaces and byte-order marks as UTF-8 bytes. Concatenated files can have a BOM
 * on any line.
 */
const BLANKS_IN_FRONT = /^(?:[ \t]|\xc2\xa0|\xef\xbb\xbf)+/;
const WORD = /^[^ \t\xc2]*/;
