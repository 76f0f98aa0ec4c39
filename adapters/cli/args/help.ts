/** The layout of `--help`: usage, description and examples first, then options, remarks and exit statuses. */
import { type Command, Help as Formatter } from "commander";
import { EXIT, type StatusDescriptions, statusRows } from "../session/exit-status.ts";
import { wrapText } from "./wrap-text.ts";

const HELP_COLUMNS = 80;

export type CommandHelp = {
  /** Long flags of the options to list first, under the heading "Common options". */
  readonly common?: readonly string[];
  readonly examples: readonly string[];
  /** Paragraphs of text to print after the options. */
  readonly remarks?: readonly string[];
  readonly statuses: StatusDescriptions;
};

export const PROGRAM_HELP: CommandHelp = {
  examples: [
    "ciruela sync --replace ./build:/site/current web1   # deploy",
    "ciruela status web1                                 # see what each server has",
    "ciruela rollback -d /site/current web1              # roll back",
  ],
  remarks: [
    "Run `ciruela help COMMAND` for the examples, options and exit statuses of a command. Rarely needed options are listed only in docs/reference/cli.md.",
  ],
  statuses: {
    [EXIT.ok]: "the help or the version was printed, or no command was given",
    [EXIT.usage]: "the command or an option is unknown",
  },
};

/** Adds examples, remarks and exit statuses to a command's `--help` output. */
export function addHelp(command: Command, help: CommandHelp): Command {
  const heading = help.examples.length === 1 ? "Example:" : "Examples:";
  const examples = [heading, ...help.examples.map((each) => `  ${each}`)].join("\n");
  const formatHelp = (target: Command, formatter: Formatter): string => {
    const standard = Formatter.prototype.formatHelp.call(formatter, target, formatter);
    const [usage, description, ...lists] = standard.trimEnd().split("\n\n");
    const commands = lists.filter((list) => !/^(Arguments|Options|Common options):/.test(list));
    const others = lists
      .filter((list) => !commands.includes(list))
      .map((list) => (help.common === undefined ? list : list.replace(/^Options:/, "Other options:")));
    return `${[usage, description, examples, ...commands, ...others].join("\n\n")}\n`;
  };
  return command
    .configureHelp({ formatHelp, subcommandTerm: (each) => each.name() })
    .addHelpText("after", () => formatHelpFooter(help));
}

function formatHelpFooter({ remarks = [], statuses }: CommandHelp): string {
  const rows = statusRows(statuses);
  const width = Math.max(...rows.map(([status]) => status.length));
  return [
    ...remarks.flatMap((text) => ["", ...wrapText(text, HELP_COLUMNS)]),
    "",
    "Exit status:",
    ...rows.flatMap(([status, description]) =>
      wrapText(description, HELP_COLUMNS - width - 4).map(
        (line, at) => `  ${(at === 0 ? status : "").padEnd(width)}  ${line}`,
      ),
    ),
  ].join("\n");
}
