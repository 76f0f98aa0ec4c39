/** Parses the command line into a validated command, without performing any I/O. */
import { Argument, Command, CommanderError } from "commander";
import { type Features, featuresWithout } from "../../../kernel/core/features/feature.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { disableFeatureOption } from "../../process/feature-option.ts";
import { COMMANDS, findCommandName, loadCommand } from "../command-list.ts";
import type { ClientCommand } from "../command.ts";
import type { ErrorClass } from "../session/exit-status.ts";
import { quoted } from "../output/text-formatting.ts";
import { addHelp, PROGRAM_HELP } from "./help.ts";
import { addOptions, GLOBAL_OPTIONS, type GlobalOptions, readOptionValues } from "./options.ts";

type Write = (text: string) => void;

/** A parsed command. `kind` is the command name, and the other fields are the values passed to the command. */
export type CommandInvocation = GlobalOptions & {
  readonly kind: string;
  readonly json?: boolean;
  readonly progressMs?: number | null;
};
/**
 * A parsed command, or text to print before exiting with status 0. Help goes to stdout, and the "no command" hint to
 * stderr, as in 0.6.12.
 */
export type CommandLine = CommandInvocation | { readonly kind: "text" | "hint"; readonly text: string };

export async function parseCommandLine(
  rawArgs: readonly string[],
  version: string,
): Promise<Result<CommandLine, ErrorClass>> {
  const args = expandHelpCommand(rawArgs);
  // The arguments after the first `--` are hosts or a command to run. Do not pass them to the commander library,
  // because it would drop the `--` separators.
  const end = args.includes("--") ? args.indexOf("--") : args.length;
  const hint = `Ciruela ${version}: no command given; run \`ciruela --help\` to list the commands\n`;
  let result: Result<CommandLine, ErrorClass> = okResult({ kind: "hint", text: hint });
  let helpText = "";
  const program = describeProgram(version, (text) => (helpText += text));
  program.hook("preSubcommand", async (_, subcommand) => {
    const command = await loadCommand(subcommand.name());
    describeCommand(subcommand, command).action(() => {
      result = parseSubcommand(program, subcommand, command, args.slice(end));
    });
  });
  try {
    await program.parseAsync(args.slice(0, end), { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.code === "commander.helpDisplayed" || error.code === "commander.version")
      return okResult({ kind: "text", text: helpText });
    if (error.code !== "commander.help")
      return errorResult("usage", await formatParseError(error, program, args));
  }
  return result;
}

/**
 * Rewrites `ciruela help [COMMAND]` as `ciruela [COMMAND] --help`. An unknown COMMAND is left for the parser to report.
 */
function expandHelpCommand(args: readonly string[]): readonly string[] {
  const [first, topic = "help"] = args;
  if (first !== "help") return args;
  if (topic === "help" || topic.startsWith("-")) return ["--help"];
  return Object.hasOwn(COMMANDS, topic) ? [topic, "--help"] : [topic];
}

/**
 * Imports the module of every command, as shell completions and manual pages require. Returns a function that builds
 * the commander program with all commands.
 */
export async function loadAllCommands(): Promise<(version: string, write: Write) => Command> {
  const commands = await Promise.all(Object.keys(COMMANDS).map(loadCommand));
  return (version, write) => {
    const program = describeProgram(version, write);
    for (const [at, command] of commands.entries()) describeCommand(program.commands[at] as Command, command);
    return program;
  };
}

/**
 * Builds the top-level commander program. Subcommands get only their name and description, so no command module is
 * loaded.
 */
function describeProgram(version: string, write: Write): Command {
  const program = new Command("ciruela")
    .description("Deploy a signed directory to every server of a cluster.")
    .version(version, "--version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand(false)
    .configureOutput({ writeOut: write, writeErr: () => {} })
    .exitOverride();
  for (const [name, [description]] of Object.entries(COMMANDS))
    program.command(name).description(description);
  return addOptions(addHelp(program, PROGRAM_HELP), GLOBAL_OPTIONS).addOption(disableFeatureOption());
}

function describeCommand(subcommand: Command, command: ClientCommand): Command {
  const hosts =
    "a server to connect to, as HOST, HOST:PORT, [IPv6] or [IPv6]:PORT; the client discovers the rest of its cluster";
  return addOptions(addHelp(subcommand, command), command.options, command.common)
    .usage(command.usage ?? "[options] [--] HOST...")
    .addArgument(command.argument ?? new Argument("[HOST...]", hosts));
}

function parseSubcommand(
  program: Command,
  subcommand: Command,
  command: ClientCommand,
  trailingArgs: readonly string[],
): Result<CommandInvocation, ErrorClass> {
  const kind = subcommand.name();
  const values = readOptionValues(subcommand, command.options);
  const parsed = command.parse(values, [...subcommand.args, ...trailingArgs]);
  if (!parsed.ok) {
    const { code, detail } = parsed;
    return code === "see_help"
      ? errorResult("usage", `${detail}; ${helpHint(kind)}`)
      : errorResult(code, detail);
  }
  const features = featuresWithout(program.getOptionValue("disableFeature") as Features);
  return okResult({
    ...values,
    ...parsed.value,
    ...readOptionValues(program, GLOBAL_OPTIONS),
    features,
    kind,
  });
}

function helpHint(name?: string): string {
  return `see \`ciruela ${name === undefined ? "" : `${name} `}--help\``;
}

/** Formats a commander error as a single line, with a suggestion. */
async function formatParseError(
  error: CommanderError,
  program: Command,
  args: readonly string[],
): Promise<string> {
  const [first = "", ...more] = error.message.replace(/^error: /, "").split("\n");
  const advice = more.join(" ").replace(/^\(Did you mean (.*)\?\)$/, "did you mean $1?");
  const message = first.replace(/'([^']*)'/g, (_, word: string) => quoted(word));
  const name = findCommandName(args);
  const { options } = name === undefined ? program : describeCommand(new Command(), await loadCommand(name));
  // When suggesting a replacement for an unknown option, prefer options that start with the typed text. Edit distance
  // alone would suggest `--help` for `--rep`.
  const typedPrefix = /^unknown option '(--[^'=]+)/.exec(first)?.[1];
  const candidates = options.filter(
    ({ long, hidden }) => typedPrefix !== undefined && long?.startsWith(typedPrefix) && !hidden,
  );
  if (candidates.length > 0)
    return `${message}; did you mean ${candidates.map(({ long }) => long).join(" or ")}?`;
  return `${message.replace(/\.$/, "")}; ${advice === "" ? helpHint(name) : advice}`;
}
