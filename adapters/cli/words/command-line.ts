/** Parses the command line into a validated command, without performing any I/O. */
import { Argument, Command, CommanderError } from "commander";
import { type Features, featuresWithout } from "../../../kernel/features/feature.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { disableFeatureOption } from "../../feature-option.ts";
import { COMMANDS, commandIn, loadCommand } from "../command-list.ts";
import type { ClientCommand } from "../command.ts";
import type { Trouble } from "../exit.ts";
import { quoted } from "../output/text.ts";
import { addHelp, PROGRAM_HELP } from "./help.ts";
import { addOptions, GLOBAL_OPTIONS, type Globals, valuesOf } from "./options.ts";

type Write = (text: string) => void;

/** A parsed command. `kind` is the command name, and the other fields are the values passed to the command. */
export type Typed = Globals & {
  readonly kind: string;
  readonly json?: boolean;
  readonly progressMs?: number | null;
};
/**
 * A parsed command, or text to print before exiting with status 0. Help goes to stdout, and the "no command" hint to
 * stderr, as in 0.6.12.
 */
export type CommandLine = Typed | { readonly kind: "text" | "hint"; readonly text: string };

export async function parseCommandLine(
  given: readonly string[],
  version: string,
): Promise<Result<CommandLine, Trouble>> {
  const words = expandHelpCommand(given);
  // Hide everything from the first `--` from commander, which would drop the separators. The rest is hosts or a command
  // to run.
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  const hint = `Ciruela ${version}: no command given; run \`ciruela --help\` to list the commands\n`;
  let found: Result<CommandLine, Trouble> = accepted({ kind: "hint", text: hint });
  let shown = "";
  const program = describeProgram(version, (text) => (shown += text));
  program.hook("preSubcommand", async (_, typed) => {
    const command = await loadCommand(typed.name());
    describeCommand(typed, command).action(() => {
      found = decide(program, typed, command, words.slice(end));
    });
  });
  try {
    await program.parseAsync(words.slice(0, end), { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.code === "commander.helpDisplayed" || error.code === "commander.version")
      return accepted({ kind: "text", text: shown });
    if (error.code !== "commander.help") return refused("usage", await mistakeOf(error, program, words));
  }
  return found;
}

/**
 * Rewrites `ciruela help [COMMAND]` as `ciruela [COMMAND] --help`. An unknown COMMAND is left for the parser to report.
 */
function expandHelpCommand(words: readonly string[]): readonly string[] {
  const [first, topic = "help"] = words;
  if (first !== "help") return words;
  if (topic === "help" || topic.startsWith("-")) return ["--help"];
  return Object.hasOwn(COMMANDS, topic) ? [topic, "--help"] : [topic];
}

/** Loads every command, for completions and manual pages. Returns a function that builds the full commander program. */
export async function loadClient(): Promise<(version: string, write: Write) => Command> {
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
  for (const [name, [about]] of Object.entries(COMMANDS)) program.command(name).description(about);
  return addOptions(addHelp(program, PROGRAM_HELP), GLOBAL_OPTIONS).addOption(disableFeatureOption());
}

function describeCommand(typed: Command, command: ClientCommand): Command {
  const hosts =
    "a server to connect to, as HOST, HOST:PORT, [IPv6] or [IPv6]:PORT; the client discovers the rest of its cluster";
  return addOptions(addHelp(typed, command), command.options, command.common)
    .usage(command.usage ?? "[options] [--] HOST...")
    .addArgument(command.argument ?? new Argument("[HOST...]", hosts));
}

function decide(
  program: Command,
  typed: Command,
  command: ClientCommand,
  behind: readonly string[],
): Result<Typed, Trouble> {
  const kind = typed.name();
  const values = valuesOf(typed, command.options);
  const parsed = command.parse(values, [...typed.args, ...behind]);
  if (!parsed.ok) {
    const { code, detail } = parsed;
    return code === "see_help" ? refused("usage", `${detail}; ${see(kind)}`) : refused(code, detail);
  }
  const features = featuresWithout(program.getOptionValue("disableFeature") as Features);
  return accepted({ ...values, ...parsed.value, ...valuesOf(program, GLOBAL_OPTIONS), features, kind });
}

function see(name?: string): string {
  return `see \`ciruela ${name === undefined ? "" : `${name} `}--help\``;
}

/** Formats a commander error as a single line, with a suggestion. */
async function mistakeOf(error: CommanderError, program: Command, words: readonly string[]): Promise<string> {
  const [first = "", ...more] = error.message.replace(/^error: /, "").split("\n");
  const advice = more.join(" ").replace(/^\(Did you mean (.*)\?\)$/, "did you mean $1?");
  const sentence = first.replace(/'([^']*)'/g, (_, word: string) => quoted(word));
  const name = commandIn(words);
  const { options } = name === undefined ? program : describeCommand(new Command(), await loadCommand(name));
  // Prefer options that start with the typed text, because by edit distance the closest match for `--rep` is `--help`.
  const begun = /^unknown option '(--[^'=]+)/.exec(first)?.[1];
  const meant = options.filter(
    ({ long, hidden }) => begun !== undefined && long?.startsWith(begun) && !hidden,
  );
  if (meant.length > 0) return `${sentence}; did you mean ${meant.map(({ long }) => long).join(" or ")}?`;
  return `${sentence.replace(/\.$/, "")}; ${advice === "" ? see(name) : advice}`;
}
