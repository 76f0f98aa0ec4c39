/** Parses the text of a script. An invalid script yields the line number and the reason. */
import { failSyntax, TIME, ScriptSyntaxError, integerWord, WordCursor } from "./word-parsers.ts";
import { type Line, parseVerb, type Script, VERBS } from "./script.ts";
import { CLUSTER_GRAMMAR, DEFAULT_CLUSTER } from "./cluster-grammar.ts";
import { type Expectation, parseExpectation } from "./expectation-grammar.ts";

export type ParsedScript =
  | { readonly ok: true; readonly script: Script }
  | { readonly ok: false; readonly line: number; readonly what: string };

export function parseScript(text: string): ParsedScript {
  let seed = 0;
  let cluster = DEFAULT_CLUSTER;
  const lines: Line[] = [];
  const expectations: Expectation[] = [];
  const rows = text.split("\n");
  // Skip the lines starting with `>` that `npm run` prints before a command's output, unless `--silent` is used.
  const first = rows.findIndex((row) => row.trim() !== "" && !row.startsWith("> "));
  for (const [at, row] of rows.entries()) {
    if (at < first) continue;
    const words = new WordCursor(row);
    if (words.done() || row.trimStart().startsWith("//")) continue;
    try {
      if (words.takeIf(/^seed$/)) seed = integerWord(0, Number.MAX_SAFE_INTEGER).parse(words.take("a seed"));
      else if (words.takeIf(/^cluster$/)) cluster = CLUSTER_GRAMMAR.parse(words);
      else {
        const line = parseLine(words);
        if ("verb" in line) lines.push(line);
        else expectations.push(line);
      }
      words.end();
    } catch (error) {
      if (!(error instanceof ScriptSyntaxError)) throw error;
      return { ok: false, line: at + 1, what: error.message };
    }
  }
  return { ok: true, script: { seed, cluster, lines, ...(expectations.length > 0 && { expectations }) } };
}

function parseLine(words: WordCursor): Line | Expectation {
  if (words.isNext(/^expect$/)) failSyntax("expect needs `at TIME` or `finally` before it");
  if (words.takeIf(/^finally$/)) {
    const delay = TIME.parse(words.takeIf(/^\+/)?.slice(1) ?? "0s");
    if (words.take("`expect`") !== "expect") failSyntax("only `expect` can follow `finally`");
    return parseExpectation(words, delay, true);
  }
  if (words.takeIf(/^run$/)) {
    if (words.take("`until`") !== "until") failSyntax("`until` and a time are missing");
    return { at: TIME.parse(words.take("a time")), verb: { kind: "run" } };
  }
  const at = words.takeIf(/^at$/) ? TIME.parse(words.take("a time")) : 0;
  if (words.takeIf(/^expect$/)) return parseExpectation(words, at, false);
  const verb = parseVerb(words, VERBS);
  return verb.kind === "config" && at > 0
    ? failSyntax("config cannot have a time: it applies from the start")
    : { at, verb };
}
