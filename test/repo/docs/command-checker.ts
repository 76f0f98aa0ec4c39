/** Finds command lines in the documentation that refer to a nonexistent npm script, command, option or file. */
import { LICENCES_OPTION } from "../../../adapters/process/executable/assets.ts";
import type { OptionModel, CommandModel } from "../../../adapters/cli/args/help-model.ts";
import type { MarkdownCode, MarkdownPage } from "./markdown-parser.ts";

/** The commands, options, scripts and files that the documentation may refer to. */
export type CommandInventory = {
  readonly client: CommandModel;
  readonly server: CommandModel;
  /** The npm scripts from `package.json`. */
  readonly scripts: Readonly<Record<string, string>>;
  /**
   * Returns the source text of an npm script, in which all its options appear. Returns null if the script runs another
   * tool, such as vitest.
   */
  readonly sourcesOf: (script: string) => string | null;
  readonly exists: (path: string) => boolean;
};

type ShellCommand = { readonly line: number; readonly words: readonly string[] };

/** Fenced blocks in these languages, or with no language, are parsed as shell commands. */
const SHELL_LANGUAGES = new Set(["", "sh", "shell", "bash", "console"]);
/** Commands that run another program, whose name follows the wrapper's own options. */
const WRAPPERS = new Set([
  "sudo",
  "env",
  "runuser",
  "timeout",
  "time",
  "exec",
  "watch",
  "nohup",
  "parallel",
  "npx",
]);
const PROGRAMS = new Set(["ciruela", "ciruela-server", "npm", "tsx"]);
/** Matches a shell operator that separates two commands. */
const SEPARATOR = /^(?:&&|\|\||[;|&()]|\$\()/;

/** Returns true if inline code or a fenced block should be parsed as shell commands. */
export function isShell({ language }: MarkdownCode): boolean {
  return language === null || SHELL_LANGUAGES.has(language);
}

/** Returns one `page:line: command: error` message for each invalid command line in `pages`. */
export function findInvalidCommands(
  pages: readonly MarkdownPage[],
  inventory: CommandInventory,
): readonly string[] {
  return pages.flatMap((page) =>
    page.code.filter(isShell).flatMap(({ line, text }) =>
      parseShellCommands(text).flatMap((command) => {
        const error = checkCommand(command.words, inventory);
        return error === null
          ? []
          : [`${page.path}:${line + command.line}: ${command.words.join(" ")}: ${error}`];
      }),
    ),
  );
}

/**
 * Finds options in inline code, such as `--confirm all` or `sync --dry-run`, that neither the client nor the server
 * has.
 */
export function findUnknownOptions(
  pages: readonly MarkdownPage[],
  { client, server }: CommandInventory,
): readonly string[] {
  const commands = new Map(client.commands.map((command) => [command.name, command]));
  const allOptions: CommandModel = {
    ...client,
    options: [client, server, ...client.commands, ...server.commands].flatMap(({ options }) => options),
  };
  return pages.flatMap(({ path, code }) =>
    code.flatMap(({ line, text, language }) => {
      if (text === LICENCES_OPTION) return [];
      const words = text.split(/\s+/);
      const [first = "", ...rest] = words;
      const command = commands.get(first);
      if (language !== null || (command === undefined && !first.startsWith("--"))) return [];
      const long = (command === undefined ? words : rest).filter((word) => word.startsWith("--"));
      const error = checkOptions(long, command ?? allOptions);
      return error === null ? [] : [`${path}:${line}: ${text}: ${error}`];
    }),
  );
}

function checkCommand(words: readonly string[], inventory: CommandInventory): string | null {
  const [program, ...rest] = words;
  switch (program) {
    case "ciruela":
      return checkClientArguments(rest, inventory.client);
    case "ciruela-server":
      return checkServerArguments(rest, inventory.server);
    case "npm":
      return checkNpmScript(rest, inventory);
    case "tsx":
      return rest[0] === undefined || inventory.exists(rest[0]) ? null : `no file ${rest[0]}`;
    default:
      return null;
  }
}

function checkClientArguments(words: readonly string[], client: CommandModel): string | null {
  const [first = ""] = words;
  // Skip placeholders such as `ciruela COMMAND` and version numbers such as `ciruela 0.6.12`.
  if (first === "" || /^[A-Z0-9{[<.…]/.test(first)) return null;
  if (first.startsWith("-")) return checkOptions(words.slice(0, 1), client);
  if (first === "help") return checkClientArguments(words.slice(1, 2), client);
  const command = client.commands.find(({ name }) => name === first);
  return command === undefined ? `no command ${first}` : checkOptions(words.slice(1), command);
}

/** Checks the server's arguments. The subcommand is optional, because the server runs as a daemon without one. */
function checkServerArguments(words: readonly string[], server: CommandModel): string | null {
  const at = words.findIndex((word) => server.commands.some(({ name }) => name === word));
  const command = server.commands.find(({ name }) => name === words[at]);
  if (command === undefined) return checkOptions(words, server);
  return checkOptions(words.slice(0, at), server) ?? checkOptions(words.slice(at + 1), command);
}

function checkOptions(words: readonly string[], { options }: CommandModel): string | null {
  const isKnown = (word: string): boolean =>
    word.startsWith("--")
      ? options.some(({ long }) => long === word.split("=")[0])
      : options.some(
          (option) => option.short === word.slice(0, 2) && (word.length === 2 || takesValue(option)),
        );
  // The words after `--` belong to another program, such as the command of `watch`.
  const own = words.includes("--") ? words.slice(0, words.indexOf("--")) : words;
  const unknown = own.find((word) => /^-{1,2}[a-zA-Z]/.test(word) && !isKnown(word));
  return unknown === undefined ? null : `no option ${unknown}`;
}

function takesValue({ form }: OptionModel): boolean {
  return form !== null;
}

function checkNpmScript(
  words: readonly string[],
  { scripts, sourcesOf, exists }: CommandInventory,
): string | null {
  const [verb = "", ...rest] = words;
  if (verb !== "run" && verb !== "test" && verb !== "start") return null;
  const scriptName = verb === "run" ? rest.filter((word) => !word.startsWith("-"))[0] : verb;
  if (scriptName === undefined || /^[A-Z]+$/.test(scriptName)) return null;
  if (!Object.hasOwn(scripts, scriptName)) return `no script ${scriptName}`;
  const scriptArguments = rest.includes("--") ? rest.slice(rest.indexOf("--") + 1) : [];
  const sources = sourcesOf(scriptName);
  if (sources === null) {
    const file = scriptArguments.find((word) => /^test\/[\w./-]+$/.test(word) && !exists(word));
    return file === undefined ? null : `no file ${file}`;
  }
  const options = scriptArguments.flatMap((word) => /^--[a-z][\w-]*/.exec(word)?.[0] ?? []);
  const unknown = options.find((option) => !new RegExp(`${option}(?![\\w-])`).test(sources));
  return unknown === undefined ? null : `no option ${unknown}`;
}

/** Splits shell text into commands, and returns the words of each command that runs one of `PROGRAMS`. */
export function parseShellCommands(text: string): readonly ShellCommand[] {
  const found: ShellCommand[] = [];
  let words: string[] = [];
  let word: string | null = null;
  let quote = "";
  let line = 0;
  let startLine = 0;
  const endWord = (): void => {
    if (word !== null) words.push(word);
    word = null;
  };
  const endCommand = (): void => {
    endWord();
    const command = unwrapCommand(words);
    if (command !== null) found.push({ line: startLine, words: command });
    words = [];
  };
  for (let at = 0; at < text.length; at += 1) {
    const char = text[at] ?? "";
    if (char === "\n") line += 1;
    if (quote !== "") {
      if (char === quote) quote = "";
      else word = `${word ?? ""}${char}`;
    } else if (char === "\\") {
      at += 1;
      if (text[at] === "\n") line += 1;
      else word = `${word ?? ""}${text[at] ?? ""}`;
    } else if (char === "\n") endCommand();
    else if (char === "#" && word === null) {
      const end = text.indexOf("\n", at);
      at = (end < 0 ? text.length : end) - 1;
    } else if (/\s/.test(char)) endWord();
    else if (SEPARATOR.test(text.slice(at, at + 2))) endCommand();
    else {
      if (words.length === 0 && word === null) startLine = line;
      if (/["']/.test(char)) {
        quote = char;
        word ??= "";
      } else word = `${word ?? ""}${char}`;
    }
  }
  endCommand();
  return found;
}

/**
 * Strips prompts, variable assignments and wrappers from a command. Returns null if it does not run one of `PROGRAMS`.
 */
function unwrapCommand(words: readonly string[]): readonly string[] | null {
  const rest = words.slice(words.findIndex((word) => !/^(?:\$|%|do|then|!|[A-Za-z_]\w*=.*)$/.test(word)));
  const [first = ""] = rest;
  if (PROGRAMS.has(first)) return rest;
  if (!WRAPPERS.has(first)) return null;
  const searchFrom = rest.includes("--") ? rest.indexOf("--") + 1 : 1;
  const at = rest.findIndex(
    (word, index) => index >= searchFrom && PROGRAMS.has(word) && !/^-\w$/.test(rest[index - 1] ?? ""),
  );
  return at < 0 ? null : rest.slice(at);
}
