/** Parses the changes for `ciruela patch`, from command-line options and from the lines of a `--changes` file. */
import { okResult, errorResult, type Result } from "../../../../kernel/core/base/result.ts";
import {
  bytesOf,
  type ByteString,
  isMarkdownFence,
  linesOf,
  MARKDOWN_FENCE,
} from "../../../../kernel/core/base/text.ts";
import { nonTextProblem } from "../../../config/text-file.ts";
import { quoted, textOfPath } from "../../../client/report/text-formatting.ts";
import { findPathSeparator } from "../../args/windows-paths.ts";
import { parseImageFilePath } from "../../../client/input/paths.ts";

/** One change, as the user specified it. */
export type PatchChange = (
  | { readonly kind: "put"; readonly local: ByteString; readonly path: ByteString }
  | { readonly kind: "rename" | "copy"; readonly from: ByteString; readonly to: ByteString }
  | { readonly kind: "remove"; readonly path: ByteString }
  | { readonly kind: "set_exec"; readonly path: ByteString; readonly executable: boolean }
) & {
  /** The line number in the `--changes` file. Absent for a change given on the command line. */
  readonly line?: number;
};

export const PATCH_DIRECTIVES = {
  put: ["LOCAL:PATH", "upload the local file LOCAL to PATH, or merge the directory LOCAL into PATH"],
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
export function parsePatchChange(
  name: string,
  text: ByteString,
  dashes: "--" | "",
): Result<PatchChange, "usage"> {
  switch (name) {
    case "put": {
      const at = findPathSeparator(text);
      const path = at < 1 ? null : parseImageFilePath(sliceBytes(text, at + 1));
      return path === null
        ? usageError(`expected a form such as ${dashes}put ./file:/path/of/file`)
        : okResult({ kind: name, local: sliceBytes(text, 0, at), path });
    }
    case "rename":
    case "copy": {
      const at = text.lastIndexOf(":/");
      const from = parseImageFilePath(sliceBytes(text, 0, Math.max(0, at)));
      const to = parseImageFilePath(sliceBytes(text, at + 1));
      return at < 0 || from === null || to === null
        ? usageError(`expected a form such as ${dashes}${name} /old:/new`)
        : okResult({ kind: name, from, to });
    }
    case "remove":
    case "set-exec":
    case "clear-exec": {
      const path = parseImageFilePath(text);
      if (path === null) return usageError(`expected a form such as ${dashes}${name} /path/of/file`);
      return okResult(
        name === "remove"
          ? { kind: name, path }
          : { kind: "set_exec", path, executable: name === "set-exec" },
      );
    }
    default:
      return usageError(`unknown change: use one of ${Object.keys(PATCH_DIRECTIVES).join(", ")}`);
  }
}

function usageError(detail: string): Result<never, "usage"> {
  return errorResult("usage", detail);
}

function sliceBytes(text: ByteString, from: number, to?: number): ByteString {
  return text.slice(from, to) as ByteString;
}

/**
 * Parses a changes file with lines of the form `NAME ARGUMENT`, skipping blank lines and comments. Paths need not be
 * valid UTF-8.
 */
export function parseChangesFile(text: ByteString): Result<readonly PatchChange[], "usage"> {
  const foreign = nonTextProblem("", bytesOf(text));
  if (foreign !== null) return usageError(`${foreign.what}: ${foreign.remedy}`);
  const changes: PatchChange[] = [];
  for (const [at, rawLine] of linesOf(text).entries()) {
    const line = rawLine.replace(LEADING_WHITESPACE, "") as ByteString;
    if (line.trim() === "" || line.startsWith("#")) continue;
    if (isMarkdownFence(line))
      return usageError(`line ${at + 1}: ${MARKDOWN_FENCE.what}: ${MARKDOWN_FENCE.remedy}`);
    const [word = ""] = FIRST_WORD.exec(line) ?? [];
    const argument = line.slice(word.length).replace(LEADING_WHITESPACE, "") as ByteString;
    const change = parsePatchChange(word.toLowerCase(), argument, "");
    if (!change.ok) {
      const hint = /[ \t\xa0]#/.test(line) ? "; comments must be on their own line" : "";
      return usageError(`line ${at + 1}: ${quoted(textOfPath(line))}: ${change.detail}${hint}`);
    }
    changes.push({ ...change.value, line: at + 1 });
  }
  return okResult(changes);
}

/**
 * Matches leading spaces, tabs, no-break spaces and byte-order marks as UTF-8 bytes. Concatenated files can have a BOM
 * on any line.
 */
const LEADING_WHITESPACE = /^(?:[ \t]|\xc2\xa0|\xef\xbb\xbf)+/;
const FIRST_WORD = /^[^ \t\xc2]*/;
