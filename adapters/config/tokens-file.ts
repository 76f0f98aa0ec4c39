/**
 * Reads `page-tokens.txt` in the configuration directory, which has a line `NAME KIND DIGEST` for each named status
 * page token. The file contains no secrets.
 *
 * It fails closed: an invalid line or an unreadable file grants no access. Removing a line therefore always revokes its
 * token, whatever else is wrong with the file.
 */
import { join } from "node:path";
import { linesOf } from "../../kernel/text.ts";
import { type NamedToken, TOKEN_KINDS } from "../trust/page-token.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { fenceProblem, readTextFile } from "./text-file.ts";

export const PAGE_TOKENS = "page-tokens.txt";
export const TOKEN_NAME = /^\w[\w.@-]{0,63}$/;
const DIGEST = /^SHA256:[A-Za-z0-9+/]{43}$/;

export type Tokens = { readonly tokens: readonly NamedToken[]; readonly problems: readonly Problem[] };

/** Reads the named tokens. A missing file yields no tokens and is not an error. */
export function readTokens(folder: string): Tokens {
  const file = join(folder, PAGE_TOKENS);
  const read = readTextFile(file, folder);
  if (read.kind === "missing") return { tokens: [], problems: [] };
  if (read.kind === "wrong") return { tokens: [], problems: [wholeFile(file, read.what, read.remedy)] };
  const tokens: NamedToken[] = [];
  const problems: Problem[] = [];
  for (const [at, line] of linesOf(read.bytes.toString("utf8")).entries()) {
    const [name = "", word, digest = "", ...rest] = line.replace(/#.*/, "").trim().split(/\s+/);
    if (name === "") continue;
    const kind = TOKEN_KINDS.find((each) => each === word);
    if (TOKEN_NAME.test(name) && kind !== undefined && DIGEST.test(digest) && rest.length === 0)
      tokens.push({ name, kind, digest });
    // Do not quote the invalid line, because it may contain the token itself.
    else
      problems.push(
        fenceProblem(file, at + 1, line) ?? { ...wholeFile(file, WRONG_LINE, REMEDY), line: at + 1 },
      );
  }
  return { tokens, problems };
}

const WRONG_LINE = `line ignored, because it does not have the form NAME ${TOKEN_KINDS.join("|")} SHA256:DIGEST`;
const REMEDY = "remove it, and create a token with `ciruela-server token --add NAME`";

export function printToken({ name, kind, digest }: NamedToken): string {
  return `${name} ${kind} ${digest}`;
}
