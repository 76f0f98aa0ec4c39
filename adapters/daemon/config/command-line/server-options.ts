/** Parses the command line of `ciruela-server`, which is a superset of the options of 0.6.12. */
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { isIP } from "node:net";
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import type { Features } from "../../../../kernel/core/features/feature.ts";
import { type MachineId, parseMachineId } from "../../../../kernel/core/model/ids.ts";
import { disableFeatureOption } from "../../../process/feature-option.ts";
import { errnoOf } from "../../../process/io/os-error.ts";
import { watchRepeatedOptions } from "../../../process/repeated-options.ts";
import { addExamples } from "../help-examples.ts";
import { DEFAULT_CONFIG_DIRECTORY, type InitCommand, registerInitCommand } from "./init-command-args.ts";
import { registerKeyCommands, type KeyCommand } from "./key-command-args.ts";
import { parseDuration } from "../../../config/duration.ts";
import { quoteForMessage } from "../../../config/config-problem.ts";

export type ServerOptions = {
  readonly configBaseDir: string;
  readonly dbDir: string;
  readonly host: string;
  readonly port: number;
  readonly maxConnections: number;
  readonly metadataThreads: number;
  readonly diskThreads: number;
  readonly cantal: boolean;
  readonly machineId: MachineId;
  readonly hostname: string;
  /** For tests: a file that holds an offset in milliseconds to add to the wall clock. */
  readonly clockFile: string | null;
  readonly logMachineId: boolean;
  readonly aggressiveIndexGc: boolean;
  /** Interval between scrubs of all images, in milliseconds. */
  readonly scrubEvery: number;
  /** How long a replaced or removed version stays intact for its readers, in milliseconds. */
  readonly keepReplaced: number;
  /** Validate the configuration, print a summary and exit. */
  readonly checkConfig: boolean;
  /** Disables encryption even though this server has, or once had, a cluster key. */
  readonly mode?: "open";
  readonly acceptUnlisted: boolean;
  readonly disableFeature: Features;
  /** Path of a file in which to record every event of this process. */
  readonly record?: string;
};

type Subcommand = InitCommand | KeyCommand;

export type ServerCommandLine =
  | { readonly kind: "run"; readonly options: ServerOptions }
  | Subcommand
  /** Print `text` to stdout and exit with status 0. */
  | { readonly kind: "print"; readonly text: string }
  /**
   * `--check-config` without a machine ID: check everything else, then print `text` to stderr instead of the verdict.
   */
  | { readonly kind: "check_rest"; readonly options: ServerOptions; readonly text: string }
  /** Print `text` to stderr and exit with the status in `exit`. */
  | { readonly kind: "stop"; readonly text: string; readonly exit: typeof EXIT_USAGE | typeof EXIT_CONFIG };

export const EXIT_USAGE = 64;
export const EXIT_CONFIG = 78;

const DEFAULT_PORT = 24_783;
const WEEK_MS = 604_800_000;
const SCRUB_MS_MIN = 1_000; // Nothing else polls more often than this.
const DEFAULT_KEEP_REPLACED_MS = 60_000; // Long enough to read or copy most images, at the cost of one extra version on disk.
const KEEP_REPLACED_MS_MIN = 2_000;
const KEEP_REPLACED_MS_MAX = 86_400_000;
const DEFAULT_CONNECTIONS_MAX = 1_000;
const CONNECTIONS_MAX = 1_000_000; // More than one process can keep open.
const THREADS_MAX = 1_024;

/** Values that the server takes from its installation and host. Tests substitute their own. */
export type ServerEnvironment = { readonly version: string; readonly machineIdFile: string };

export function parseServerOptions(
  args: readonly string[],
  environment: ServerEnvironment,
  warn: (message: string) => void = () => {},
): ServerCommandLine {
  let output = "";
  let subcommand: Subcommand | null = null;
  const command = defineServerCommand(
    environment.version,
    (text) => (output += text),
    (each) => (subcommand = each),
  );
  // Unlike the client, the server accepts them, because an operator's options follow those of a unit or an image.
  for (const each of [command, ...command.commands])
    watchRepeatedOptions(each, (name, earlier) =>
      warn(`ignoring ${name} ${earlier}: only the last ${name} is used`),
    );
  try {
    command.parse(args, { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return { kind: "print", text: output };
    const what = error.message.replace(/^error: /, "");
    const help = `ciruela-server ${command.args[0] === "init" ? "init " : ""}--help`;
    return { kind: "stop", text: `ciruela-server: ${what}\nTry ${help}\n`, exit: EXIT_USAGE };
  }
  if (subcommand !== null) return subcommand;
  const { overrideMachineId, overrideHostname, overrideClock, ...rest } = command.opts<RawServerOptions>();
  const machine = overrideMachineId ?? readMachineId(environment.machineIdFile);
  const options = {
    ...rest,
    hostname: overrideHostname ?? localHostName(),
    clockFile: overrideClock ?? null,
  };
  if (typeof machine === "string") return { kind: "run", options: { ...options, machineId: machine } };
  const what = machine === null ? "is not 32 hex digits" : `is not readable (${machine.code})`;
  const remedy = "create it with systemd-machine-id-setup, or use --override-machine-id";
  const text = `ciruela-server: ${environment.machineIdFile} ${what}: ${remedy}\n`;
  if (!options.checkConfig) return { kind: "stop", text, exit: EXIT_CONFIG };
  return {
    kind: "check_rest",
    options: { ...options, machineId: parseMachineIdArgument("0".repeat(32)) },
    text,
  };
}

/**
 * Defines all options and subcommands. `--help`, shell completions and the manual page are generated from the result.
 */
export function defineServerCommand(
  version: string,
  write: (text: string) => void,
  onSubcommand: (command: Subcommand) => void = () => {},
): Command {
  const program = new Command("ciruela-server")
    .description("Run a Ciruela server, which receives deployments and replicates them to its peers.")
    .allowExcessArguments(false)
    .exitOverride()
    .configureOutput({
      writeOut: write,
      writeErr: () => {}, // The thrown error carries the same message.
    })
    .option(
      "-c, --config-base-dir <dir>",
      "configuration directory",
      nonEmptyArgument("DIR"),
      DEFAULT_CONFIG_DIRECTORY,
    )
    .option(
      "--db-dir <dir>",
      "database directory, which must exist",
      nonEmptyArgument("DIR"),
      "/var/lib/ciruela",
    )
    .option(
      "--host <ip>",
      "address to listen on for TCP and UDP; use :: for both IPv4 and IPv6",
      parseAddressArgument,
      "0.0.0.0",
    )
    .option(
      "--port <n>",
      "TCP and UDP port, and the default port of peers",
      integerArgument(1, 65_535),
      DEFAULT_PORT,
    )
    .option(
      "--max-connections <n>",
      "maximum number of connections from clients and unlisted servers; HTTP requests have a separate limit",
      integerArgument(1, CONNECTIONS_MAX),
      DEFAULT_CONNECTIONS_MAX,
    )
    .option(
      "--metadata-threads <n>",
      "ignored; accepted for compatibility with 0.6.12",
      integerArgument(1, THREADS_MAX),
      2,
    )
    .option(
      "--disk-threads <n>",
      "maximum number of threads for disk I/O, besides the 12 that flush",
      integerArgument(1, THREADS_MAX),
      8,
    )
    .option("--cantal", "get peers from a local Cantal agent instead of peers.txt", false)
    .option(
      "--override-machine-id <hex32>",
      "use this ID or UUID instead of /etc/machine-id, to run several servers on one machine",
      parseMachineIdArgument,
    )
    .option(
      "--override-hostname <name>",
      "report this name to clients instead of the host name",
      nonEmptyArgument("NAME"),
    )
    .option(
      "--override-clock <file>",
      "for tests: offset the clock by the number of milliseconds in this file",
      nonEmptyArgument("FILE"),
    )
    .option("--log-machine-id", "add the machine ID to each log line", false)
    .option("--aggressive-index-gc", "delete unused indexes every ten seconds instead of once a day", false)
    .addOption(
      new Option(
        "--scrub-every <time>",
        "interval between scrubs, which check all stored versions for damage",
      )
        .argParser(parseDurationArgument)
        .default(WEEK_MS, "7 days"),
    )
    .addOption(
      new Option(
        "--keep-replaced <time>",
        "how long a replaced version stays readable for programs that have it open, from 2s to 1 day",
      )
        .argParser(parseKeepReplaced)
        .default(DEFAULT_KEEP_REPLACED_MS, "1 minute"),
    )
    .option(
      "--accept-unlisted",
      "accept datagrams from servers that are not in peers.txt, as 0.6.12 does",
      false,
    )
    .option(
      "--mode <open>",
      "run without encryption, so that anyone who can connect can read the files; overrides mode in server.yaml",
      parseModeArgument,
    )
    .addOption(disableFeatureOption())
    .option("--record <file>", "record the whole run to a file, for a bug report", nonEmptyArgument("FILE"))
    .option("--check-config", "validate the configuration, print a summary and exit", false)
    .version(version, "--version", "print the version")
    .helpOption("-h, --help", "print this help")
    .addHelpText("after", HELP_FOOTER)
    .helpCommand(false)
    .enablePositionalOptions() // A subcommand's option may share a name with a server option.
    .action(() => {}); // With no subcommand, the server itself runs.
  for (const option of program.options) if (HIDDEN_OPTIONS.includes(option.name())) option.hideHelp();
  addExamples(program, EXAMPLES);
  registerInitCommand(program, nonEmptyArgument, onSubcommand);
  registerKeyCommands(program, nonEmptyArgument, onSubcommand);
  return program;
}

/** Rarely needed or obsolete options, which only the reference lists. */
const HIDDEN_OPTIONS = [
  "metadata-threads",
  "disk-threads",
  "cantal",
  "aggressive-index-gc",
  "override-clock",
];

const EXAMPLES = [
  "ciruela-server init --deploy-key id_ciruela.pub web1 web2 web3",
  "ciruela-server                       # run with /etc/ciruela",
  "ciruela-server --check-config        # validate the configuration",
  "ciruela-server -c etc --db-dir db    # run with other directories",
  "ciruela-server keygen cluster.key    # generate a cluster key",
];

const HELP_FOOTER = `
The server reads the files below from its configuration directory. Send SIGHUP
to reload configs/ and server.yaml. The other files are reloaded automatically
when they change.

For a bug report, send SIGUSR2: the server writes a recording of the last few
minutes to recordings/ in the database directory. It also writes one when it
crashes.

Files:
  configs/NAME.yaml  the base directory /NAME: where it is stored, which keys
                     may deploy to it, and when old paths are removed
  peers.txt          the servers in the cluster, one per line
  master.key         public deploy keys that may deploy to every path
  keys/KEY.key       public deploy keys for the base directories that list KEY
                     in upload-keys
  server.yaml        hooks (check, after), keep-versions for rollbacks, the
                     security mode, zone, bandwidth limits and TLS certificate
  cluster.key        the shared secret that encrypts and authenticates traffic
  page-tokens.txt    digests of the named tokens for the dashboard and metrics
                     of a closed cluster

Exit status:
  0   the server was stopped by SIGTERM or SIGINT
  64  an option is invalid
  70  the server crashed because of a bug
  74  the server cannot listen on the address, or a disk has failed
  75  another server is using the database
  78  the configuration is invalid, or the database is not writable`;

type RawServerOptions = Omit<ServerOptions, "machineId" | "hostname"> & {
  readonly overrideMachineId?: MachineId;
  readonly overrideHostname?: string;
  readonly overrideClock?: string;
};

/** Reads a machine ID as 0.6.12 does: 32 hex digits and at most one more byte. Returns null for any other content. */
function readMachineId(file: string): MachineId | { readonly code: string } | null {
  try {
    const found = readFileSync(file, "latin1");
    return found.length <= 33 ? parseMachineId(found.slice(0, 32).toLowerCase()) : null;
  } catch (error) {
    return { code: errnoOf(error) };
  }
}

function localHostName(): string {
  return hostname() || "localhost";
}

function nonEmptyArgument(what: string): (value: string) => string {
  return (value) => {
    if (value === "" || value.includes("\0"))
      throw new InvalidArgumentError(`${what} is empty or contains a NUL byte.`);
    return value;
  };
}

function parseAddressArgument(value: string): string {
  if (isIP(value) === 0) throw new InvalidArgumentError(`${quoteForMessage(value)} is not an IP address.`);
  return value;
}

function integerArgument(min: number, max: number): (value: string) => number {
  return (value) => {
    const parsed = /^[0-9]{1,9}$/.test(value) ? Number(value) : Number.NaN;
    if (parsed >= min && parsed <= max) return parsed;
    throw new InvalidArgumentError(`${quoteForMessage(value)} is not a whole number from ${min} to ${max}.`);
  };
}

function parseModeArgument(value: string): "open" {
  if (value === "open") return value;
  const remedy = value === "mixed" || value === "closed" ? ` Set mode: ${value} in server.yaml instead.` : "";
  throw new InvalidArgumentError(
    `${quoteForMessage(value)} is not allowed: the only value is open.${remedy}`,
  );
}

/** Parses a duration of at least one second, and returns milliseconds. */
function parseDurationArgument(value: string): number {
  const parsed = parseDuration(value);
  if (!parsed.ok)
    throw new InvalidArgumentError(`${quoteForMessage(value)} is not a duration: ${parsed.detail}.`);
  if (parsed.value < SCRUB_MS_MIN)
    throw new InvalidArgumentError(`${quoteForMessage(value)} is less than a second.`);
  return parsed.value;
}

function parseKeepReplaced(value: string): number {
  const ms = parseDurationArgument(value);
  if (ms < KEEP_REPLACED_MS_MIN || ms > KEEP_REPLACED_MS_MAX)
    throw new InvalidArgumentError(`${quoteForMessage(value)} is not between 2 seconds and 1 day.`);
  return ms;
}

function parseMachineIdArgument(value: string): MachineId {
  // A UUID, such as the UID of a Kubernetes pod, has the same 32 digits in five groups.
  const digits = /^.{8}(-.{4}){3}-.{12}$/.test(value) ? value.replaceAll("-", "") : value;
  const parsed = parseMachineId(digits.toLowerCase());
  if (parsed === null) throw new InvalidArgumentError(`${quoteForMessage(value)} is not 32 hex digits.`);
  return parsed;
}
