/**
 * Generates the sections of `docs/reference/cli.md` on commands, options and exit statuses from the tables that
 * `--help` uses.
 */
import { type COMMANDS, loadCommand } from "../../adapters/cli/command-list.ts";
import { loadAllCommands } from "../../adapters/cli/args/command-line.ts";
import type { CommandHelp } from "../../adapters/cli/args/help.ts";
import { type OptionModel, type CommandModel, buildHelpModel } from "../../adapters/cli/args/help-model.ts";
import { defineServerCommand } from "../../adapters/daemon/config/command-line/server-options.ts";
import { readVersion } from "../../adapters/process/package-version.ts";
import { blocks, code, commandLink, paragraph, sentence } from "./markdown.ts";
import { statusList, statusOverview } from "./exit-statuses.ts";
import { findSharedOptions, optionBlocks, optionsOf, optionTable } from "./option-tables.ts";

/** The usage of most commands, which the page states once. */
const COMMON_USAGE = "[options] [--] [HOST...]";

/** The help of these commands only summarises other pages, so the reference links to those instead of repeating its remarks. */
const EXPLAINED_IN: Readonly<Partial<Record<string, string>>> = {
  approve:
    "[Require a second person](../teams.md#require-a-second-person) and [Policies](records.md#policies)",
  delete: "[Deletion](../versions.md#deletion)",
  doctor: "[Doctor](doctor.md)",
  init: "[Project file](project-file.md), and the [assets that it recognises](../web-application.md#set-it-up)",
  mount: "[Mounting a path](../mount.md). `discard` also switches the mount to the newest version",
  release: "[Stop and retry](../versions.md#stop-and-retry)",
  rollback: "[Rollbacks](../versions.md#rollbacks)",
  sync: "[Deploying](../deploy.md). OLD_ID is a full image ID, and makes the upload a [conditional change](../guarantees.md#conditional-changes)",
  voters: "[Voters](voters.md#commands)",
} satisfies Partial<Record<keyof typeof COMMANDS, string>>;

type DocumentedCommand = CommandModel & { readonly help: CommandHelp };

export async function commandSections(): Promise<Readonly<Record<string, string>>> {
  const describeClient = await loadAllCommands();
  const client = buildHelpModel((write) => describeClient(readVersion(), write));
  const server = buildHelpModel((write) => defineServerCommand(readVersion(), write));
  const commands = await Promise.all(
    client.commands.map(async (command) => ({ ...command, help: await loadCommand(command.name) })),
  );
  const shared = findSharedOptions(commands.flatMap(optionsOf));
  return {
    "command list": paragraph(`Commands: ${commands.map(({ name }) => commandLink(name)).join(", ")}.`),
    "exit statuses": statusOverview(commands.map(({ help }) => help.statuses)),
    "global options": optionTable(client.options),
    "shared options": optionTable(shared),
    commands: blocks(commands.map((command, at) => commandSection(command, commands.slice(0, at), shared))),
    "server options": optionTable(server.options),
    "server commands": blocks(
      server.commands.flatMap((command) => [
        ...introduction("ciruela-server", command),
        ...optionBlocks(optionsOf(command), []),
      ]),
    ),
  };
}

function commandSection(
  command: DocumentedCommand,
  earlier: readonly DocumentedCommand[],
  shared: readonly OptionModel[],
): string {
  const { examples, remarks = [], statuses } = command.help;
  const pages = EXPLAINED_IN[command.name];
  const notes = remarks.map((remark) => {
    const first = earlier.find(({ help }) => help.remarks?.includes(remark));
    return first === undefined
      ? paragraph(sentence(remark))
      : `See also the notes on ${commandLink(first.name)}.`;
  });
  return blocks([
    ...introduction("ciruela", command),
    ["```sh", ...examples, "```"].join("\n"),
    ...(pages === undefined ? new Set(notes) : [`See ${pages}.`]),
    ...optionBlocks(optionsOf(command), shared),
    statusList(
      statuses,
      earlier.map(({ name, help }) => [name, help.statuses]),
    ),
  ]);
}

function introduction(program: string, { name, usage, about }: CommandModel): readonly string[] {
  return [
    `### ${code(`${program} ${name}`)}`,
    paragraph(sentence(about)),
    ...(usage === COMMON_USAGE ? [] : [["```text", `${program} ${name} ${usage}`, "```"].join("\n")]),
  ];
}
