/**
 * Parses and expands the command templates of `--server` and `--client`: shell-like words with `{placeholders}` that
 * are filled in for each run.
 */
import type { InteropParticipant, InteropRole } from "./roles.ts";

export type CommandTemplate = {
  readonly words: readonly string[];
  /** True for an external command, which is not expected to have features beyond those of 0.6.12. */
  readonly foreign: boolean;
};
export type RoleCommands = Readonly<
  Record<InteropRole, CommandTemplate> & Partial<Record<InteropParticipant, CommandTemplate>>
>;

const SERVER_PLACEHOLDERS = ["config", "db", "dir", "ip", "port", "machine_id", "hostname"];
const CLIENT_PLACEHOLDERS = ["port", "args", "hosts", "key", "dir"];

/** Parses a command template. Returns an error message if the text is invalid. */
export function parseTemplate(role: InteropRole, text: string, foreign = true): CommandTemplate | string {
  const words = splitShellWords(text);
  if (words === null) return `unclosed quote in ${text}`;
  if (words.length === 0) return "the command is empty";
  const placeholders = role === "client" ? CLIENT_PLACEHOLDERS : SERVER_PLACEHOLDERS;
  for (const [, placeholder = ""] of text.matchAll(/\{(\w*)\}/g))
    if (!placeholders.includes(placeholder))
      return `unknown placeholder {${placeholder}}; expected one of ${placeholders.map((each) => `{${each}}`).join(" ")}`;
  if (role !== "client")
    for (const placeholder of ["config", "db", "ip", "port", "machine_id"])
      if (!text.includes(`{${placeholder}}`))
        return `{${placeholder}} is missing: every server of a cluster needs its own`;
  return { words, foreign };
}

const WORD = /(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|[^\s"'\\])+/g;
const PIECE = /"((?:[^"\\]|\\.)*)"|'([^']*)'|\\(.)|([^\s"'\\]+)/g;

/** Splits text into words like a shell, but without any expansion. Returns null if a quote is not closed. */
function splitShellWords(text: string): readonly string[] | null {
  if (text.replace(WORD, "").trim() !== "") return null;
  return Array.from(text.matchAll(WORD), ([word]) =>
    Array.from(
      word.matchAll(PIECE),
      ([, double, single, one, bare]) => double?.replace(/\\(.)/g, "$1") ?? single ?? one ?? bare ?? "",
    ).join(""),
  );
}

/** Substitutes the placeholders. A word that consists only of a list placeholder expands to one word per value. */
export function expandTemplate(
  words: readonly string[],
  values: Readonly<Record<string, string | readonly string[]>>,
): string[] {
  return words.flatMap((word) => {
    const only = /^\{(\w+)\}$/.exec(word)?.[1];
    const many = only === undefined ? undefined : values[only];
    if (many !== undefined && typeof many !== "string") return many;
    return [
      word.replace(/\{(\w+)\}/g, (whole, placeholder: string) => {
        const value = values[placeholder];
        return value === undefined ? whole : typeof value === "string" ? value : value.join(" ");
      }),
    ];
  });
}

/** The values for one client invocation. `{args}` and `{hosts}` are appended if the template omits them. */
export type ClientInvocation = {
  /** The subcommand, such as `sync`. */
  readonly command: string;
  readonly options: readonly string[];
  readonly hosts: readonly string[];
  /** The private key file, or null if the options or the environment supply the key. */
  readonly key: string | null;
  readonly port: number;
  readonly dir: string;
};

export function clientCommand({ words }: CommandTemplate, invocation: ClientInvocation): string[] {
  const text = words.join(" ");
  const identity = invocation.key === null || text.includes("{key}") ? [] : ["-i", invocation.key];
  const args = [invocation.command, ...identity, ...invocation.options];
  return expandTemplate(
    [
      ...words,
      ...(text.includes("{args}") ? [] : ["{args}"]),
      ...(text.includes("{hosts}") ? [] : ["{hosts}"]),
    ],
    {
      args,
      hosts: invocation.hosts,
      key: invocation.key ?? "",
      port: String(invocation.port),
      dir: invocation.dir,
    },
  );
}
