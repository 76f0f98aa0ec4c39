/** Parses the command line into a validated command. Its only I/O is the caller's lookup of the project file. */
import { Argument, Command, CommanderError } from "commander";
import { type Features, featuresWithout } from "../../../kernel/core/features/feature.ts";
import { type ErrorResult, type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { disableFeatureOption } from "../../process/feature-option.ts";
import { watchRepeatedOptions } from "../../process/repeated-options.ts";
import { COMMAND_GROUPS, COMMANDS, findCommandName, loadCommand } from "../command-list.ts";
import type { ClientCommand } from "../command.ts";
import type { ErrorClass } from "../session/exit-status.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { applyTarget } from "../../client/project/apply-target.ts";
import { PROJECT_FILE_NAME, type SelectedTarget } from "../../client/project/target.ts";
import {
  chooseTarget,
  formatHostHint,
  type CommandEnvironment,
  type HostArguments,
  missingSettingError,
} from "../project/choose-target.ts";
import { addHelp, PROGRAM_HELP } from "./help.ts";
import {
  addOptions,
  GLOBAL_OPTIONS,
  type GlobalOptions,
  type OptionSpecs,
  readOptionValues,
  optional,
  type OptionValues,
  type RECORD_OPTIONS,
} from "./options.ts";
import { parseProxyUrl } from "../../net/proxy/proxy-url.ts";
import { parseAnnotationInput } from "../../client/input/annotations.ts";

type Write = (text: string) => void;

/** A parsed command. `kind` is the command name, and the other fields are the values passed to the command. */
export type CommandInvocation = Omit<GlobalOptions, "access"> & {
  readonly kind: string;
  readonly json?: boolean;
  readonly progressMs?: number | null;
  readonly project?: SelectedTarget | undefined;
};
/**
 * A parsed command, or text to print before exiting with status 0. Help goes to stdout, and the "no command" hint to
 * stderr, as in 0.6.12.
 */
export type CommandLine = CommandInvocation | { readonly kind: "text" | "hint"; readonly text: string };

/** The options that the parser adds to every command whose positional arguments are hosts. */
const CONNECTION_OPTIONS = {
  target: optional(
    "--target <NAME>",
    "take the hosts and other settings from this target of ciruela.yaml (default without HOST: $CIRUELA_TARGET, or the file's default target)",
  ),
  proxy: optional(
    "--proxy <URL>",
    "connect through this proxy, such as ssh://admin@bastion or http://proxy:3128, or directly if URL is empty (default: $CIRUELA_PROXY)",
  ),
};

const EMPTY_ENVIRONMENT: CommandEnvironment = { variables: {}, findTarget: async () => okResult(null) };

export async function parseCommandLine(
  rawArgs: readonly string[],
  version: string,
  environment = EMPTY_ENVIRONMENT,
): Promise<Result<CommandLine, ErrorClass>> {
  const args = expandHelpCommand(rawArgs);
  // The arguments after the first `--` are hosts or a command to run. Do not pass them to the commander library,
  // because it would drop the `--` separators.
  const end = args.includes("--") ? args.indexOf("--") : args.length;
  const hint = `Ciruela ${version}: no command given; run \`ciruela --help\` to list the commands\n`;
  let result: Result<CommandLine, ErrorClass> = okResult({ kind: "hint", text: hint });
  let helpText = "";
  const ownVersion = (await hasOwnVersionOption(args)) ? null : version;
  const program = describeProgram(ownVersion, (text) => (helpText += text));
  const repeated = new Set<string>();
  watchRepeatedOptions(program, (name) => repeated.add(name));
  program.hook("preSubcommand", async (_, subcommand) => {
    const command = await loadCommand(subcommand.name());
    describeCommand(subcommand, command).action(async () => {
      const words = [...subcommand.args, ...args.slice(end)];
      const parsed =
        findMissingValue(subcommand, args.slice(0, end)) ??
        refuseRepeatedOptions(repeated) ??
        (await parseSubcommand(subcommand, command, words, environment));
      result = completeInvocation(program, subcommand.name(), parsed);
    });
    watchRepeatedOptions(subcommand, (name) => repeated.add(name));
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

function refuseRepeatedOptions(names: ReadonlySet<string>): ErrorResult<"usage"> | null {
  if (names.size === 0) return null;
  const list = [...names].join(", ");
  return errorResult(
    "usage",
    `only one value is allowed for ${list}: remove the others, or run the command once for each`,
  );
}

/**
 * Returns true if `--version` is meant for the command, which defines it or receives it with a value. The program's own
 * option would consume it first, and a script would take the program's version for the command's output.
 */
async function hasOwnVersionOption(args: readonly string[]): Promise<boolean> {
  const name = findCommandName(args);
  if (name === undefined || !args.some((arg) => /^--version(?:=|$)/.test(arg))) return false;
  const at = args.indexOf("--version");
  if (at > args.indexOf(name) && args[at + 1]?.startsWith("-") === false) return true;
  if (args.length === 2 && at === 1) return false; // Alone, it cannot be meant for the command.
  const specs = Object.values((await loadCommand(name)).options);
  return specs.some(({ options }) => options.some(({ long }) => long === "--version"));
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
function describeProgram(version: string | null, write: Write): Command {
  const program = new Command("ciruela").description(
    "Deploy a signed directory to every server of a cluster.",
  );
  if (version !== null) program.version(version, "--version", "print the version");
  program
    .helpOption("-h, --help", "print this help")
    .helpCommand(false)
    .configureOutput({ writeOut: write, writeErr: () => {} })
    .exitOverride();
  for (const [group, commands] of Object.entries(COMMAND_GROUPS))
    for (const [name, [description]] of Object.entries(commands))
      program
        .command(name, { hidden: group === "hidden" })
        .description(description)
        .helpGroup(`${group}:`);
  return addOptions(addHelp(program, PROGRAM_HELP), GLOBAL_OPTIONS).addOption(disableFeatureOption());
}

function describeCommand(subcommand: Command, command: ClientCommand): Command {
  const hosts =
    "a server to connect to, as HOST, HOST:PORT, [IPv6] or [IPv6]:PORT; the client discovers the rest of its cluster; without HOST, the client uses ciruela.yaml";
  return addOptions(addHelp(subcommand, command), optionsOf(command), command.common)
    .usage(command.usage ?? "[options] [--] [HOST...]")
    .addArgument(command.argument ?? new Argument("[HOST...]", hosts));
}

function optionsOf({ argument, options }: ClientCommand): OptionSpecs {
  return argument === undefined ? { ...options, ...CONNECTION_OPTIONS } : options;
}

type ParsedValues = Result<object, ErrorClass | "see_help">;

/**
 * Rejects a value that is itself a long option of the command. An empty, unquoted variable turns
 * `--message $TEXT --dry-run` into a real deployment otherwise. Any other value may start with a dash.
 */
function findMissingValue({ options }: Command, args: readonly string[]): ParsedValues | null {
  for (let at = 0; at < args.length; at++) {
    const option = options.find(({ long, short }) => args[at] === long || args[at] === short);
    if (option?.required !== true) continue;
    const value = args[++at] ?? "";
    const name = value.replace(/=\S*$/, "");
    if (options.some(({ long }) => long === name))
      return errorResult(
        "usage",
        `${option.long} needs a value, but the option ${name} follows it: check for an empty variable, or write ${option.long}=VALUE`,
      );
  }
  return null;
}

async function parseSubcommand(
  subcommand: Command,
  command: ClientCommand,
  words: readonly string[],
  environment: CommandEnvironment,
): Promise<ParsedValues> {
  const given = readOptionValues(subcommand, command.options);
  if (command.argument !== undefined) return parseValues(command, given, words, null);
  const { target: name, proxy } = readOptionValues(subcommand, CONNECTION_OPTIONS);
  const checked = checkProxy(proxy, environment.variables["CIRUELA_PROXY"]);
  if (!checked.ok) return checked;
  const own = proxy === null ? given : { ...given, proxy };
  const located: HostArguments | null =
    command.locateHosts === undefined
      ? { hosts: words.filter((word) => word !== "--") }
      : command.locateHosts(given, words);
  if (located?.target !== undefined && name !== null)
    return errorResult("see_help", `${quoted(located.target)} already selects a target: remove --target`);
  const chosen = await chooseTarget(located, located?.target ?? name, environment);
  if (!chosen.ok) return chosen;
  if (chosen.value === null || chosen.value === "not_found") {
    const parsed = parseValues(command, own, words, null);
    if (parsed.ok || parsed.code !== "see_help" || !INCOMPLETE_PATTERN.test(parsed.detail)) return parsed;
    const [host] = located?.hosts ?? [];
    if (chosen.value === null && host === undefined) return parsed;
    const hint =
      host === undefined
        ? `no ${PROJECT_FILE_NAME} was found (\`ciruela init\` creates one)`
        : formatHostHint(host) +
          (subcommand.getOptionValueSource("multiple") === "cli"
            ? "; -m means --multiple, not --message"
            : "");
    return errorResult(parsed.code, `${parsed.detail}; ${hint}`);
  }
  const isGiven = (option: string): boolean => subcommand.getOptionValueSource(option) === "cli";
  const { values, target } = applyTarget(chosen.value, own, isGiven, environment.variables);
  const { before = [], after = [] }: HostArguments = located ?? { hosts: [] };
  return parseValues(command, values, [...before, ...target.hosts, ...after], target);
}

/**
 * Checks the proxy of `--proxy` or `CIRUELA_PROXY`. The option has no parser of its own, because commander would print
 * an invalid value together with its password.
 */
function checkProxy(option: string | null, variable: string | undefined): Result<null, "usage"> {
  const url = option ?? variable ?? "";
  const proxy = url === "" ? okResult(null) : parseProxyUrl(url);
  if (proxy.ok) return okResult(null);
  const name = option === null ? "CIRUELA_PROXY" : "--proxy";
  return errorResult("usage", `${name} ${proxy.detail}; for example: http://proxy:3128`);
}

/** Matches the errors about a missing argument that a project file would have supplied. */
const INCOMPLETE_PATTERN = /^(?:no server given|nothing to upload|required option)/;

function parseValues(
  command: ClientCommand,
  values: Readonly<Record<string, unknown>>,
  words: readonly string[],
  target: SelectedTarget | null,
): ParsedValues {
  // The commander library cannot enforce a required `--dir`, because a target may supply it.
  if ("dir" in values && values["dir"] === undefined)
    return target === null
      ? errorResult("see_help", 'required option "-d, --dir <PATH>" not specified')
      : missingSettingError(target, "destination", "-d PATH");
  const record = parseRecordOptions(values);
  if (!record.ok) return record;
  const parsed = command.parse(values, words, target);
  const annotated = Object.keys(record.value).length > 0 && { record: record.value };
  return parsed.ok
    ? okResult({ ...values, ...parsed.value, ...annotated, ...(target === null ? {} : { project: target }) })
    : parsed;
}

function parseRecordOptions({
  message = null,
  meta = [],
  environment = null,
}: Partial<OptionValues<typeof RECORD_OPTIONS>>): Result<Annotations, "usage"> {
  const entries = meta.map(
    (text) => [text.slice(0, text.indexOf("=")), text.slice(text.indexOf("=") + 1)] as const,
  );
  return parseAnnotationInput(message, entries, environment);
}

function completeInvocation(
  program: Command,
  kind: string,
  parsed: ParsedValues,
): Result<CommandInvocation, ErrorClass> {
  if (!parsed.ok) {
    const { code, detail } = parsed;
    return code === "see_help"
      ? errorResult("usage", `${detail}; ${helpHint(kind)}`)
      : errorResult(code, detail);
  }
  const features = featuresWithout(program.getOptionValue("disableFeature") as Features);
  return okResult({ ...parsed.value, ...readOptionValues(program, GLOBAL_OPTIONS), features, kind });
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
  const named = candidates.find(({ long }) => long === typedPrefix);
  if (named !== undefined && !named.required && !named.optional && first.includes(`${typedPrefix}=`))
    return `${typedPrefix} takes no value; pass it alone, or omit it`;
  if (named !== undefined)
    return `${message}; put it after the command, as in \`ciruela ${name} ${typedPrefix} ...\``;
  if (candidates.length > 0)
    return `${message}; did you mean ${candidates.map(({ long }) => long).join(" or ")}?`;
  return `${message.replace(/\.$/, "")}; ${advice === "" ? helpHint(name) : advice}`;
}
