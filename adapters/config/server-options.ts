/** The command line of `ciruela-server`: the options of 0.6.12, and further ones. */
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { isIP } from "node:net";
import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import type { Features } from "../../kernel/features/feature.ts";
import { type MachineId, parseMachineId } from "../../kernel/ids.ts";
import { disableFeatureOption } from "../feature-option.ts";
import { errnoOf } from "../os-error.ts";
import { describeKeyCommands, type KeyCommand } from "./key-options.ts";
import { parseDuration } from "./duration.ts";
import { shown } from "./problem.ts";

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
  /** File with a number of milliseconds that is added to the clock; for tests. */
  readonly clockFile: string | null;
  readonly logMachineId: boolean;
  readonly aggressiveIndexGc: boolean;
  /** Milliseconds from one reading of all images to the next. */
  readonly scrubEvery: number;
  /** Milliseconds for which a replaced or removed version stays whole for its readers. */
  readonly keepReplaced: number;
  /** Check the configuration, print how it is understood, and exit. */
  readonly checkConfig: boolean;
  /** Speak in plain, although this server has or had a key of the cluster. */
  readonly mode?: "open";
  readonly acceptUnlisted: boolean;
  readonly disableFeature: Features;
  /** A file for a recording of the whole run. */
  readonly record?: string;
};

export type CommandLine =
  | { readonly kind: "run"; readonly options: ServerOptions }
  | KeyCommand
  /** For stdout; exit 0. */
  | { readonly kind: "print"; readonly text: string }
  /** `--check-config` without a machine id: the rest is checked, and the text for stderr stands for the verdict. */
  | { readonly kind: "check_rest"; readonly options: ServerOptions; readonly text: string }
  /** For stderr. */
  | { readonly kind: "stop"; readonly text: string; readonly exit: typeof EXIT_USAGE | typeof EXIT_CONFIG };

export const EXIT_USAGE = 64;
export const EXIT_CONFIG = 78;

const PORT = 24_783;
const WEEK_MS = 604_800_000;
const SCRUB_MS_MIN = 1_000; // as often as anything is read at all
const KEEP_REPLACED_MS = 60_000; // enough to read or copy most images, while a disk holds a version more
const KEEP_REPLACED_MS_MIN = 2_000;
const KEEP_REPLACED_MS_MAX = 86_400_000;
const CONNECTIONS = 1_000;
const CONNECTIONS_MAX = 1_000_000; // more than one process can hold open
const THREADS_MAX = 1_024;

/** Version and machine id file, which tests replace. */
export type Surroundings = { readonly version: string; readonly machineIdFile: string };

export function parseServerOptions(args: readonly string[], around: Surroundings): CommandLine {
  let printed = "";
  let chosen: KeyCommand | null = null;
  const command = describeServer(
    around.version,
    (text) => (printed += text),
    (each) => (chosen = each),
  );
  try {
    command.parse(args, { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return { kind: "print", text: printed };
    const what = error.message.replace(/^error: /, "");
    return { kind: "stop", text: `ciruela-server: ${what}\nTry ciruela-server --help\n`, exit: EXIT_USAGE };
  }
  if (chosen !== null) return chosen;
  const { overrideMachineId, overrideHostname, overrideClock, ...rest } = command.opts<Parsed>();
  const machine = overrideMachineId ?? readMachineId(around.machineIdFile);
  const options = { ...rest, hostname: overrideHostname ?? ownName(), clockFile: overrideClock ?? null };
  if (typeof machine === "string") return { kind: "run", options: { ...options, machineId: machine } };
  const what = machine === null ? "is not 32 hex digits" : `is not readable (${machine.code})`;
  const mend = "create it with systemd-machine-id-setup, or use --override-machine-id";
  const text = `ciruela-server: ${around.machineIdFile} ${what}: ${mend}\n`;
  if (!options.checkConfig) return { kind: "stop", text, exit: EXIT_CONFIG };
  return { kind: "check_rest", options: { ...options, machineId: machineId("0".repeat(32)) }, text };
}

/** All options and commands, which `--help`, the completions and the manual show. */
export function describeServer(
  version: string,
  write: (text: string) => void,
  chosen: (command: KeyCommand) => void = () => {},
): Command {
  const program = new Command("ciruela-server")
    .description("Keep the directories of a configuration folder identical on every server of a cluster.")
    .allowExcessArguments(false)
    .exitOverride()
    .configureOutput({
      writeOut: write,
      writeErr: () => {}, // the error that is thrown says it
    })
    .option("-c, --config-base-dir <dir>", "configuration folder", text("DIR"), "/etc/ciruela")
    .option("--db-dir <dir>", "database folder, which must exist", text("DIR"), "/var/lib/ciruela")
    .option(
      "--host <ip>",
      "address to listen on, TCP and UDP; :: is all of IPv4 and IPv6",
      address,
      "0.0.0.0",
    )
    .option("--port <n>", "TCP and UDP port, also the default port of peers", number(1, 65_535), PORT)
    .option(
      "--max-connections <n>",
      "most connections of clients and unlisted servers; status pages have a limit of their own",
      number(1, CONNECTIONS_MAX),
      CONNECTIONS,
    )
    .option(
      "--metadata-threads <n>",
      "accepted for scripts of 0.6.12, without effect",
      number(1, THREADS_MAX),
      2,
    )
    .option("--disk-threads <n>", "most threads that read and write images", number(1, THREADS_MAX), 8)
    .option("--cantal", "take peers from a local cantal instead of peers.txt", false)
    .option(
      "--override-machine-id <hex32>",
      "machine id instead of that in /etc/machine-id, for several servers on one machine",
      machineId,
    )
    .option("--override-hostname <name>", "name that clients see instead of the host name", text("NAME"))
    .option(
      "--override-clock <file>",
      "for tests: add the milliseconds in this file to the clock",
      text("FILE"),
    )
    .option("--log-machine-id", "add the machine id to each log line", false)
    .option("--aggressive-index-gc", "delete unused indexes every ten seconds instead of once a day", false)
    .addOption(
      new Option("--scrub-every <time>", "how often all images are checked for damage on the disk")
        .argParser(duration)
        .default(WEEK_MS, "7 days"),
    )
    .addOption(
      new Option(
        "--keep-replaced <time>",
        "how long a replaced version stays readable for programs that have it open, 2s to 1 day",
      )
        .argParser(keepReplaced)
        .default(KEEP_REPLACED_MS, "1 minute"),
    )
    .option(
      "--accept-unlisted",
      "accept datagrams from servers that are not in peers.txt, as 0.6.12 does",
      false,
    )
    .option(
      "--mode <open>",
      "open: speak in plain again, although this server has had a cluster key; server.yaml has the other modes",
      onlyOpen,
    )
    .addOption(disableFeatureOption())
    .option("--record <file>", "write a recording of the whole run to a file, for a bug report", text("FILE"))
    .option("--check-config", "check the configuration, print how the server understands it, and exit", false)
    .version(version, "--version", "print the version")
    .helpOption("-h, --help", "print this help")
    .addHelpText("after", FOLDER)
    .helpCommand(false)
    .enablePositionalOptions() // those of a command may have the name of one of the server
    .action(() => {}); // without a command the server runs
  describeKeyCommands(program, text, chosen);
  return program;
}

const FOLDER = `
The configuration folder has the files below. SIGHUP reloads configs/ and server.yaml; the others are reloaded when they
change.

SIGUSR2 writes a recording of the last minutes to the folder recordings of the database, for a bug report. A server that ends
on a bug does the same.

Files:
  configs/NAME.yaml  directory of the images below /NAME
  peers.txt          the other servers, one a line
  server.yaml        the zone of this server, its bounds of bandwidth, its mode and its certificate
  cluster.key        secret of the cluster, with which its servers speak TLS
  page-tokens.txt    digests of the named tokens for the pages of a closed cluster
  master.key         public keys that may upload everywhere
  keys/KEY.key       public keys that may upload where upload-keys names KEY

Exit status:
  0   stopped by SIGTERM or SIGINT
  64  an option is wrong
  70  a bug in the server
  74  the address cannot be used, or the disk has failed
  75  another server uses the database
  78  the configuration is wrong, or the database is not writable`;

type Parsed = Omit<ServerOptions, "machineId" | "hostname"> & {
  readonly overrideMachineId?: MachineId;
  readonly overrideHostname?: string;
  readonly overrideClock?: string;
};

/** 32 hex digits and at most one byte more, as 0.6.12 takes them; null for anything else. */
function readMachineId(file: string): MachineId | { readonly code: string } | null {
  try {
    const found = readFileSync(file, "latin1");
    return found.length <= 33 ? parseMachineId(found.slice(0, 32).toLowerCase()) : null;
  } catch (error) {
    return { code: errnoOf(error) };
  }
}

function ownName(): string {
  return hostname() || "localhost";
}

function text(what: string): (value: string) => string {
  return (value) => {
    if (value === "" || value.includes("\0"))
      throw new InvalidArgumentError(`${what} is empty or contains a zero byte.`);
    return value;
  };
}

function address(value: string): string {
  if (isIP(value) === 0) throw new InvalidArgumentError(`${shown(value)} is not an IP address.`);
  return value;
}

function number(min: number, max: number): (value: string) => number {
  return (value) => {
    const parsed = /^[0-9]{1,9}$/.test(value) ? Number(value) : Number.NaN;
    if (parsed >= min && parsed <= max) return parsed;
    throw new InvalidArgumentError(`${shown(value)} is not a whole number from ${min} to ${max}.`);
  };
}

function onlyOpen(value: string): "open" {
  if (value === "open") return value;
  const mend = value === "mixed" || value === "closed" ? ` Write mode: ${value} into server.yaml.` : "";
  throw new InvalidArgumentError(`${shown(value)} is not open.${mend}`);
}

/** In milliseconds, from a second on. */
function duration(value: string): number {
  const parsed = parseDuration(value);
  if (!parsed.ok) throw new InvalidArgumentError(`${shown(value)} is not a time: ${parsed.detail}.`);
  if (parsed.value < SCRUB_MS_MIN) throw new InvalidArgumentError(`${shown(value)} is less than a second.`);
  return parsed.value;
}

function keepReplaced(value: string): number {
  const ms = duration(value);
  if (ms < KEEP_REPLACED_MS_MIN || ms > KEEP_REPLACED_MS_MAX)
    throw new InvalidArgumentError(`${shown(value)} is not from 2 seconds to 1 day.`);
  return ms;
}

function machineId(value: string): MachineId {
  const parsed = parseMachineId(value.toLowerCase());
  if (parsed === null) throw new InvalidArgumentError(`${shown(value)} is not 32 hex digits.`);
  return parsed;
}
