/**
 * Reads `page-tokens.txt` in the configuration directory, which has a line `NAME KIND DIGEST` for each named status
 * page token. The file contains no secrets.
 *
 * It fails closed: an invalid line or an unreadable file grants no access. Removing a line therefore always revokes its
 * token, whatever else is wrong with the file.
 */
import { join } from "node:path";
import { linesOf } from "../../../../kernel/core/base/text.ts";
import { type NamedToken, TOKEN_KINDS } from "../../../crypto/auth/page-token.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { markdownFenceProblem, readTextFile } from "../../../config/text-file.ts";

export const PAGE_TOKENS_FILE = "page-tokens.txt";
export const TOKEN_NAME = /^\w[\w.@-]{0,63}$/;
const DIGEST = /^SHA256:[A-Za-z0-9+/]{43}$/;

export type LoadedTokens = {
  readonly tokens: readonly NamedToken[];
  readonly problems: readonly ConfigProblem[];
};

/** Reads the named tokens. A missing file yields no tokens and is not an error. */
export function readTokens(directory: string): LoadedTokens {
  const file = join(directory, PAGE_TOKENS_FILE);
  const read = readTextFile(file, directory);
  if (read.kind === "missing") return { tokens: [], problems: [] };
  if (read.kind === "wrong") return { tokens: [], problems: [fileProblem(file, read.what, read.remedy)] };
  return parseTokens(file, read.bytes);
}

export function parseTokens(file: string, bytes: Buffer): LoadedTokens {
  const tokens: NamedToken[] = [];
  const problems: ConfigProblem[] = [];
  for (const [at, line] of linesOf(bytes.toString("utf8")).entries()) {
    const [name = "", word, digest = "", ...rest] = line.replace(/#.*/, "").trim().split(/\s+/);
    if (name === "") continue;
    const kind = TOKEN_KINDS.find((each) => each === word);
    if (TOKEN_NAME.test(name) && kind !== undefined && DIGEST.test(digest) && rest.length === 0)
      tokens.push({ name, kind, digest });
    // Do not quote the invalid line, because it may contain the token itself.
    else
      problems.push(
        markdownFenceProblem(file, at + 1, line) ?? {
          ...fileProblem(file, INVALID_LINE_MESSAGE, REMEDY),
          line: at + 1,
        },
      );
  }
  return { tokens, problems };
}

const INVALID_LINE_MESSAGE = `line ignored, because it does not have the form NAME ${TOKEN_KINDS.join("|")} SHA256:DIGEST`;
const REMEDY = "remove it, and create a token with `ciruela-server token --add NAME`";

export function formatTokenLine({ name, kind, digest }: NamedToken): string {
  return `${name} ${kind} ${digest}`;
}
