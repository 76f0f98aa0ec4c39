/** Runs every command line in the manual through the real argument parser of the client or the server. */
import { expect, test } from "vitest";
import { loadClient, parseCommandLine } from "../../adapters/cli/words/command-line.ts";
import { parseServerOptions } from "../../adapters/config/server-options.ts";
import { commandsOf, isShell } from "./commands.ts";
import { type Page, pageOf } from "./markdown.ts";
import { readPages } from "./tree.ts";

await loadClient(); // Load the client here, so that it does not count against a test's timeout.

/** Sample values for the placeholders that a reader would replace. */
const PLACEHOLDERS: Readonly<Record<string, string>> = {
  COMMAND: "sync",
  HOST: "node1",
  PATH: "/site/current",
  $image: "e64b71c6",
  $id: "1".padStart(32, "0"),
  "127.0.0.$1": "127.0.0.1",
};
const REDIRECTION = /^\d?[<>]/;
const HOST = /^(?:HOST|(?:node|web|mirror)\d.*|127\.0\.0\.1)$/;
/**
 * Errors that are tolerated in inline code, which may show a partial command such as `ciruela mount commit`. A command
 * that includes a host must be complete.
 */
const INCOMPLETE =
  /required option|missing required|argument missing|^no server|^nothing to |^give the path to mount|^no directory/;

/** Returns the parser's error message for a command line, or null if the command line is valid. */
async function refusalOf([program, ...written]: readonly string[]): Promise<string | null> {
  const end = written.findIndex((word) => REDIRECTION.test(word));
  const words = (end < 0 ? written : written.slice(0, end)).map((word) => PLACEHOLDERS[word] ?? word);
  if (program === "ciruela") {
    const parsed = await parseCommandLine(words, "1.2.3");
    return parsed.ok ? null : parsed.detail;
  }
  const parsed = parseServerOptions(words, { version: "1.2.3", machineIdFile: "/dev/null" });
  return parsed.kind === "stop" && parsed.exit === 64 ? parsed.text : null;
}

function linesOf(pages: readonly Page[]) {
  return pages.flatMap(({ path, code }) =>
    code.filter(isShell).flatMap(({ line, text, language }) =>
      commandsOf(text)
        .filter(({ words }) => words[0]?.startsWith("ciruela"))
        .map(({ line: below, words }) => ({
          place: `${path}:${line + below}`,
          words,
          isWhole: language !== null || words.some((word) => HOST.test(word)),
        })),
    ),
  );
}

async function refusedIn(pages: readonly Page[]): Promise<readonly string[]> {
  const refused: string[] = [];
  for (const { place, words, isWhole } of linesOf(pages)) {
    const refusal = await refusalOf(words);
    const isSound = refusal === null || (!isWhole && INCOMPLETE.test(refusal));
    if (!isSound) refused.push(`${place}: ${words.join(" ")}: ${refusal}`);
  }
  return refused;
}

test("the client and the server accept every command line in the manual", async () => {
  const pages = readPages();
  expect(linesOf(pages).filter(({ isWhole }) => isWhole).length).toBeGreaterThan(40);
  expect(await refusedIn(pages)).toEqual([]);
});

test.each([
  "ciruela sync --replace --canary 1,all ./build:/site/current node1",
  "ciruela rollback -d /site node1",
  "ciruela ls node1",
  "ciruela sync --replace ./build:/site/current --deadline soon node1",
  "ciruela-server --keep-replaced 1ms",
])("reports a command line that uses known options but fails to parse: %s", async (line) => {
  for (const text of [`\`${line}\``, `\`\`\`\n${line}\n\`\`\``])
    expect(await refusedIn([pageOf("a.md", text)])).toHaveLength(1);
});

test("allows an incomplete command in inline code, but not in a fenced block", async () => {
  expect(await refusedIn([pageOf("a.md", "`ciruela rollback`")])).toEqual([]);
  expect(await refusedIn([pageOf("a.md", "```\nciruela rollback\n```")])).toHaveLength(1);
});
