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
import {
  findSharedOptions,
  groupDefinitions,
  optionBlocks,
  optionsOf,
  optionTable,
} from "./option-tables.ts";

/** The usage of most commands, which the page states once. */
const COMMON_USAGE = "[options] [--] [HOST...]";

/** The help of these commands only summarises other pages, so the reference links to those instead of repeating its examples and remarks. */
const EXPLAINED_IN: Readonly<Partial<Record<string, string>>> = {
  approve:
    "[Require a second person](../teams.md#require-a-second-person) and [Policies](records.md#policies)",
  cat: "[Inspect a deployment](../deploy.md#inspect-a-deployment) and [Reading](reading.md#reading)",
  delete: "[Delete a path](../deploy.md#delete-a-path) and [Deletion](../versions.md#deletion)",
  diff: "[Roll back](../rollouts.md#roll-back)",
  doctor: "[Doctor](doctor.md)",
  edit: "[Change individual files](../deploy.md#change-individual-files), and the [default editors](platforms.md#conventions). Only the file that you edit is downloaded",
  get: "[Inspect a deployment](../deploy.md#inspect-a-deployment) and [Reading](reading.md#reading)",
  history:
    "the [example](../tutorial.md#roll-back), [List who deployed what](../teams.md#list-who-deployed-what) and [The log](records.md#the-log)",
  init: "[Project file](project-file.md), and the [assets that it recognises](../web-application.md#set-it-up)",
  mount: "[Mounting a path](../mount.md). `discard` also switches the mount to the newest version",
  release:
    "the [examples](../rollouts.md#cancel-or-retry-a-rollout) and [Stop and retry](../versions.md#stop-and-retry)",
  rollback: "the [examples](../rollouts.md#roll-back) and [Rollbacks](../versions.md#rollbacks)",
  setup:
    "[Set up a cluster](../install.md#set-up-a-cluster), [Managing a cluster](../cluster.md) and [Setup](setup.md)",
  sync: "[Deploying](../deploy.md). OLD_ID is a full image ID, and makes the upload a [conditional change](../guarantees.md#conditional-changes)",
  voters: "[Voters](voters.md#commands)",
} satisfies Partial<Record<keyof typeof COMMANDS, string>>;

/** The first words of the remarks that repeat another page, and the summary that replaces each. */
const REPEATED_REMARKS: readonly (readonly [start: string, summary: string])[] = [
  ["The change is a compare-and-swap", "The change is [conditional](../guarantees.md#conditional-changes)."],
  [
    "Remove the SERVERs from peers.txt",
    "See [Retire a server](by-hand.md#retire-a-server). The command changes nothing.",
  ],
  [
    "The client verifies the index and every block",
    "The client verifies all hashes, and [optionally the signer](reading.md#reading).",
  ],
  [
    "COMMAND runs without a shell",
    "COMMAND runs without a shell, and `{}` in its arguments stands for the value of `-d`. For a local directory, it receives `CIRUELA_DIR`. For a HOST, it receives the other [variables of hooks](hooks.md#environment), except `CIRUELA_EVENT`.",
  ],
  [
    "The client queries every server of the cluster",
    "A terminal gets [one row per version](../tutorial.md#deploy-while-a-server-is-down). Plain output has one line per server and path, with its state, full image ID and time of signing, and warns about revoked keys.",
  ],
  [
    "The client downloads the index",
    "The client [verifies and compares the index](../monitoring.md#audit-the-servers) of every server. By default, it expects the most recently signed version.",
  ],
  [
    "Without HOST or --target",
    "Without HOST or `--target`, the client [watches](reading.md#watching) a local directory, and makes no network connection.",
  ],
];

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
    "shared options": blocks([...groupDefinitions(), optionTable(shared)]),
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
    const [, summary] = REPEATED_REMARKS.find(([start]) => remark.startsWith(start)) ?? [];
    if (summary !== undefined) return paragraph(summary);
    const first = earlier.find(({ help }) => help.remarks?.includes(remark));
    return first === undefined
      ? paragraph(sentence(remark))
      : `See also the notes on ${commandLink(first.name)}.`;
  });
  return blocks([
    ...introduction("ciruela", command),
    ...(pages === undefined
      ? [["```sh", ...examples, "```"].join("\n"), ...new Set(notes)]
      : [`See ${pages}.`]),
    ...optionBlocks(optionsOf(command), shared, earlier),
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
