/**
 * Generates the sections of `docs/reference/cli.md` on commands, options and exit statuses from the tables that
 * `--help` uses.
 */
import { loadCommand } from "../../adapters/cli/command-list.ts";
import { statusRows } from "../../adapters/cli/session/exit-status.ts";
import { loadAllCommands } from "../../adapters/cli/args/command-line.ts";
import type { CommandHelp } from "../../adapters/cli/args/help.ts";
import { type OptionModel, type CommandModel, buildHelpModel } from "../../adapters/cli/args/help-model.ts";
import { defineServerCommand } from "../../adapters/daemon/config/command-line/server-options.ts";
import { readVersion } from "../../adapters/process/package-version.ts";
import { blocks, code, paragraph, sentence, table } from "./markdown.ts";
import { statusOverview } from "./exit-statuses.ts";

/**
 * An option is documented only once, as a shared option, if at least this many commands have it with the same
 * description.
 */
const SHARED_COMMANDS_MIN = 3;

export async function commandSections(): Promise<Readonly<Record<string, string>>> {
  const describeClient = await loadAllCommands();
  const client = buildHelpModel((write) => describeClient(readVersion(), write));
  const server = buildHelpModel((write) => defineServerCommand(readVersion(), write));
  const commands = await Promise.all(
    client.commands.map(async (command) => ({ command, help: await loadCommand(command.name) })),
  );
  const shared = sharedOptions(client.commands);
  return {
    "command list": table(
      ["Command", "Purpose"],
      client.commands.map(({ name, about }) => [`[${code(name)}](#ciruela-${name})`, sentence(about)]),
    ),
    "exit statuses": statusOverview(commands.map(({ help }) => help.statuses)),
    "global options": optionTable(client.options),
    "shared options": optionTable(shared),
    commands: blocks(commands.map(({ command, help }) => commandSection(command, help, shared))),
    "server options": optionTable(server.options),
    "server commands": blocks(
      server.commands.flatMap((command) => [
        ...introduction("ciruela-server", command),
        ...optionalTable(ownOptions(command)),
      ]),
    ),
  };
}

function commandSection(command: CommandModel, help: CommandHelp, shared: readonly OptionModel[]): string {
  const isShared = ({ long }: OptionModel): boolean => shared.some((option) => option.long === long);
  const options = ownOptions(command);
  const inherited = options.filter(isShared).map(({ long }) => code(long));
  return blocks([
    ...introduction("ciruela", command),
    ["```sh", ...help.examples, "```"].join("\n"),
    ...(help.remarks ?? []).map((remark) => paragraph(sentence(remark))),
    ...optionalTable(options.filter((option) => !isShared(option))),
    ...(inherited.length === 0
      ? []
      : [paragraph(`[Shared options](#shared-options): ${inherited.join(", ")}.`)]),
    table(
      ["Exit status", "Meaning"],
      statusRows(help.statuses).map(([status, meaning]) => [status, sentence(meaning)]),
    ),
  ]);
}

function introduction(program: string, { name, usage, about }: CommandModel): readonly string[] {
  return [
    `### ${code(`${program} ${name}`)}`,
    paragraph(sentence(about)),
    ["```text", `${program} ${name} ${usage}`, "```"].join("\n"),
  ];
}

function ownOptions({ options }: CommandModel): readonly OptionModel[] {
  return options.filter(({ long }) => long !== "--help");
}

function sharedOptions(commands: readonly CommandModel[]): readonly OptionModel[] {
  const all = commands.flatMap(ownOptions);
  return all.filter((option) => {
    const sameName = all.filter(({ long }) => long === option.long);
    const isUniform = new Set(sameName.map((each) => optionRow(each).join())).size === 1;
    return option === sameName[0] && sameName.length >= SHARED_COMMANDS_MIN && isUniform;
  });
}

function optionalTable(options: readonly OptionModel[]): readonly string[] {
  return options.length === 0 ? [] : [optionTable(options)];
}

function optionTable(options: readonly OptionModel[]): string {
  return table(["Option", "Description"], options.map(optionRow));
}

function optionRow({ short, long, form, about, defaultText }: OptionModel): readonly string[] {
  const flags = [...(short === null ? [] : [short]), form === null ? long : `${long} ${form}`];
  const fallback =
    defaultText === null || defaultText === "none" ? "" : ` ${sentence(`default: ${defaultText}`)}`;
  return [flags.map(code).join(", "), `${sentence(about)}${fallback}`];
}
