/** Runs every command line in the manual through the real argument parser of the client or the server. */
import { expect, test } from "vitest";
import { loadAllCommands, parseCommandLine } from "../../../adapters/cli/args/command-line.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { parseServerOptions } from "../../../adapters/daemon/config/command-line/server-options.ts";
import type { CommandEnvironment } from "../../../adapters/cli/project/choose-target.ts";
import { parseShellCommands, isShell } from "./command-checker.ts";
import { type MarkdownPage, parseMarkdown } from "./markdown-parser.ts";
import { readPages } from "./read-pages.ts";

await loadAllCommands(); // Load the client here, so that it does not count against a test's timeout.

/** Sample values for the placeholders that a reader would replace. */
const PLACEHOLDERS: Readonly<Record<string, string>> = {
  COMMAND: "sync",
  HOST: "node1",
  PATH: "/site/current",
  $image: "e64b71c6",
  $id: "1".padStart(32, "0"),
  "127.0.0.$1": "127.0.0.1",
};
/** A command without a host runs in a project like the one that `ciruela init` creates. */
const findTarget: CommandEnvironment["findTarget"] = async (name) =>
  okResult({
    name: name ?? "production",
    file: "ciruela.yaml",
    directory: ".",
    hosts: ["node1"],
    exclude: [],
    executable: [],
    retain: [],
    "retain-for": null,
    source: "build",
    destination: "/site/current" as VPath,
    cluster: null,
    identity: null,
    confirm: null,
    proxy: null,
  });
const REDIRECTION = /^\d?[<>]/;
const HOST = /^(?:HOST|(?:node|web|mirror)\d.*|127\.0\.0\.1)$/;
/**
 * Errors that are tolerated in inline code, which may show a partial command such as `ciruela mount commit`. A command
 * that includes a host must be complete.
 */
const MISSING_ARGUMENT_ERROR =
  /required option|missing required|argument missing|^no server|^nothing to |^give the path to mount|^no directory/;

/** Returns the parser's error message for a command line, or null if the command line is valid. */
async function parseErrorOf([program, ...args]: readonly string[]): Promise<string | null> {
  const end = args.findIndex((word) => REDIRECTION.test(word));
  const words = (end < 0 ? args : args.slice(0, end)).map((word) => PLACEHOLDERS[word] ?? word);
  if (program === "ciruela") {
    const parsed = await parseCommandLine(words, "1.2.3", { variables: {}, findTarget });
    return parsed.ok ? null : parsed.detail;
  }
  const parsed = parseServerOptions(words, { version: "1.2.3", machineIdFile: "/dev/null" });
  return parsed.kind === "stop" && parsed.exit === 64 ? parsed.text : null;
}

function commandLinesOf(pages: readonly MarkdownPage[]) {
  return pages.flatMap(({ path, code }) =>
    code.filter(isShell).flatMap(({ line, text, language }) =>
      parseShellCommands(text)
        .filter(({ words }) => words[0]?.startsWith("ciruela"))
        .map(({ line: offset, words }) => ({
          place: `${path}:${line + offset}`,
          words,
          isWhole: language !== null || words.some((word) => HOST.test(word)),
        })),
    ),
  );
}

async function findParseErrors(pages: readonly MarkdownPage[]): Promise<readonly string[]> {
  const errors: string[] = [];
  for (const { place, words, isWhole } of commandLinesOf(pages)) {
    const error = await parseErrorOf(words);
    const isValid = error === null || (!isWhole && MISSING_ARGUMENT_ERROR.test(error));
    if (!isValid) errors.push(`${place}: ${words.join(" ")}: ${error}`);
  }
  return errors;
}

test("the client and the server accept every command line in the manual", async () => {
  const pages = readPages();
  expect(commandLinesOf(pages).filter(({ isWhole }) => isWhole).length).toBeGreaterThan(40);
  expect(await findParseErrors(pages)).toEqual([]);
});

test.each([
  "ciruela sync --replace --canary 1,all ./build:/site/current node1",
  "ciruela rollback -d /site node1",
  "ciruela ls node1",
  "ciruela sync --replace ./build:/site/current --deadline soon node1",
  "ciruela-server --keep-replaced 1ms",
])(
  "the docs checker reports a documented command that uses known options but fails to parse: %s",
  async (line) => {
    for (const text of [`\`${line}\``, `\`\`\`\n${line}\n\`\`\``])
      expect(await findParseErrors([parseMarkdown("a.md", text)])).toHaveLength(1);
  },
);

test("the docs checker allows an incomplete command in inline code, but not in a fenced block", async () => {
  expect(await findParseErrors([parseMarkdown("a.md", "`ciruela cat`")])).toEqual([]);
  expect(await findParseErrors([parseMarkdown("a.md", "```\nciruela cat\n```")])).toHaveLength(1);
});
