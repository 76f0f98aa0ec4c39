/**
 * Generates the man pages from the tables that `--help` uses: one for each executable and one for each client command.
 *
 * No man page text is written by hand, so the pages cannot disagree with `--help`.
 */
import { loadAllCommands } from "../../adapters/cli/args/command-line.ts";
import { type OptionModel, type CommandModel, buildHelpModel } from "../../adapters/cli/args/help-model.ts";
import { defineServerCommand } from "../../adapters/daemon/config/command-line/server-options.ts";

const describeClient = await loadAllCommands();

export type ManPage = { readonly file: string; readonly text: string };

const SECTIONS = { ciruela: 1, "ciruela-server": 8 } as const;

export function manualPages(version: string): readonly ManPage[] {
  const client = buildHelpModel((write) => describeClient(version, write));
  const server = buildHelpModel((write) => defineServerCommand(version, write));
  const names = client.commands.map(({ name }) => `ciruela-${name}`);
  return [
    renderManPage("ciruela", SECTIONS.ciruela, client, [...names, "ciruela-server"], version),
    ...client.commands.map((command) =>
      renderManPage(
        `ciruela-${command.name}`,
        SECTIONS.ciruela,
        command,
        ["ciruela", "ciruela-server"],
        version,
      ),
    ),
    renderManPage("ciruela-server", SECTIONS["ciruela-server"], server, ["ciruela"], version),
  ];
}

function renderManPage(
  name: string,
  section: number,
  table: CommandModel,
  others: readonly string[],
  version: string,
): ManPage {
  const invocation = section === SECTIONS.ciruela ? name.replace("-", " ") : name;
  const { remarks, examples, files, status } = parseHelpFooter(table.after);
  const lines = [
    '.\\" From the tables of --help, written by npm run manual.',
    `.TH ${name.toUpperCase()} ${section} "" "ciruela ${version}" ""`,
    ".SH NAME",
    `${escapeRoff(name)} \\- ${escapeRoff(toNamePhrase(table.about))}`,
    ".SH SYNOPSIS",
    `.B ${escapeRoff(invocation)}`,
    escapeRoff(table.usage),
    ...(remarks.length === 0
      ? []
      : [".SH DESCRIPTION", ...remarks.flatMap((text) => [".PP", escapeRoff(text)])]),
    ...(table.commands.length === 0
      ? []
      : [
          ".SH COMMANDS",
          ...table.commands.flatMap(section === SECTIONS.ciruela ? commandLines : inlineCommandLines),
        ]),
    ...(table.words === null ? [] : [".SH ARGUMENTS", escapeRoff(`${capitalise(table.words.about)}.`)]),
    ".SH OPTIONS",
    ...table.options.flatMap(optionLines),
    ...(files.length === 0 ? [] : [".SH FILES", ...files]),
    ...(status.length === 0 ? [] : [".SH EXIT STATUS", ...status]),
    ...(examples.length === 0 ? [] : [".SH EXAMPLES", ".nf", ...examples.map(escapeRoff), ".fi"]),
    ".SH SEE ALSO",
    others.map((other) => `\\fB${escapeRoff(other)}\\fR(${sectionOf(other)})`).join(", "),
  ];
  return { file: `${name}.${section}`, text: `${lines.join("\n")}\n` };
}

function sectionOf(name: string): number {
  return name === "ciruela-server" ? SECTIONS["ciruela-server"] : SECTIONS.ciruela;
}

/**
 * Splits the text below the options in `--help` into remarks, examples, files and exit statuses, by the heading of each
 * paragraph.
 */
function parseHelpFooter(after: string): {
  readonly remarks: readonly string[];
  readonly examples: readonly string[];
  readonly files: readonly string[];
  /** The exit status section, as lines of roff. */
  readonly status: readonly string[];
} {
  const remarks: string[] = [];
  const examples: string[] = [];
  let files: readonly string[] = [];
  let status: readonly string[] = [];
  for (const paragraph of after.split("\n\n").filter((text) => text !== "")) {
    const [first = "", ...rest] = paragraph.split("\n");
    const whole = [first, ...rest].map((line) => line.trim()).join(" ");
    if (/^Examples?:$/.test(first)) examples.push(...rest.map((line) => line.trim()));
    else if (first === "Files:") files = tableToRoff(rest, /^ {2}(\S+) {2,}(.*)$/);
    else if (first === "Exit status:") status = tableToRoff(rest, /^ {2}([0-9, ]*[0-9]) {2,}(.*)$/);
    else if (whole.startsWith("Exit status: "))
      status = [escapeRoff(capitalise(whole.slice("Exit status: ".length)))];
    else remarks.push(whole);
  }
  return { remarks, examples, files, status };
}

/** Converts a two-column table to roff. The second column may continue on the following lines. */
function tableToRoff(lines: readonly string[], pattern: RegExp): readonly string[] {
  const found: { readonly name: string; meaning: string }[] = [];
  for (const line of lines) {
    const [, name, meaning] = pattern.exec(line) ?? [];
    const last = found.at(-1);
    if (name !== undefined && meaning !== undefined) found.push({ name, meaning });
    else if (last !== undefined) last.meaning += ` ${line.trim()}`;
  }
  return found.flatMap(({ name, meaning }) => [
    ".TP",
    `\\fB${escapeRoff(name)}\\fR`,
    escapeRoff(`${capitalise(meaning)}.`),
  ]);
}

function commandLines({ name, about }: CommandModel): readonly string[] {
  return [".TP", `\\fB${escapeRoff(name)}\\fR`, escapeRoff(about)];
}

/** Formats a command that has no man page of its own, including its usage and options. */
function inlineCommandLines({ name, usage, about, options }: CommandModel): readonly string[] {
  const own = options.filter(({ long }) => long !== "--help");
  return [
    ".TP",
    `\\fB${escapeRoff(name)}\\fR ${escapeRoff(usage)}`,
    escapeRoff(about),
    ".RS",
    ...own.flatMap(optionLines),
    ".RE",
  ];
}

function optionLines({ short, long, form, about, defaultText }: OptionModel): readonly string[] {
  const flags = [short, long].flatMap((flag) => (flag === null ? [] : [`\\fB${escapeRoff(flag)}\\fR`]));
  const value = form === null ? "" : ` \\fI${escapeRoff(form)}\\fR`;
  const defaultNote = defaultText === null ? "" : ` (default: ${defaultText})`;
  return [".TP", `${flags.join(", ")}${value}`, escapeRoff(`${capitalise(about)}${defaultNote}.`)];
}

function capitalise(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function toNamePhrase(text: string): string {
  return (text.charAt(0).toLowerCase() + text.slice(1)).replace(/\.$/, "");
}

/** Escapes a line for roff, so that it is not read as a request and its hyphens can be copied as ASCII. */
function escapeRoff(line: string): string {
  return line.replaceAll("\\", "\\e").replaceAll("-", "\\-").replace(/^[.']/, "\\&$&");
}
