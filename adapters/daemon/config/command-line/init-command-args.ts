/** Defines the `init` subcommand of `ciruela-server`, which writes the configuration directory of a new cluster. */
import { Argument, type Command, InvalidArgumentError, Option } from "commander";
import { addExamples } from "../help-examples.ts";
import { type PeerEntry, parsePeer } from "../peers-file.ts";
import { quoteForMessage } from "../../../config/config-problem.ts";

export type InitCommand = {
  readonly kind: "init";
  readonly configBaseDir: string;
  readonly dbDir: string;
  /** True if the configuration is for a server on this machine, whose directories `init` then creates. */
  readonly isForThisMachine: boolean;
  readonly servers: readonly PeerEntry[];
  /** Files of public keys. `-` stands for standard input. */
  readonly deployKeyFiles: readonly string[];
  readonly clusterKeyFile: string | null;
  /** The name of the base directory, without its leading slash. */
  readonly name: string;
  /** The next three are null unless the user gave the option. An existing file must agree only with given options. */
  readonly directory: string | null;
  readonly keepVersions: number | null;
  readonly user: string | null;
};

type InitOptions = {
  readonly configBaseDir?: string;
  readonly dbDir?: string;
  readonly deployKey: readonly string[];
  readonly clusterKey?: string;
  readonly name: string;
  readonly directory?: string;
  readonly keepVersions?: number;
  readonly user?: string;
};

export const DEFAULT_CONFIG_DIRECTORY = "/etc/ciruela";
export const DEFAULT_KEEP_VERSIONS = 5;
const BASE_NAME = /^\/?([A-Za-z0-9][\w.-]{0,199})$/;

const HELP_FOOTER = `
Run this command once, on one server, and copy the directory to the others. It
replaces only the unmodified default files of the package. It never replaces a
key or a list of servers, so running it again changes nothing. The fingerprint
goes to stdout, and the next steps go to stderr.

Exit status:
  0   the configuration was written, or was already complete
  64  an option or a server name is invalid
  74  a file or directory cannot be written
  78  a key is invalid, or an existing file conflicts with the arguments`;

/**
 * Registers the subcommand.
 *
 * @param program  the root command, whose options may also precede a subcommand
 * @param text  creates a validator for a path argument
 */
export function registerInitCommand(
  program: Command,
  text: (what: string) => (value: string) => string,
  onCommand: (command: InitCommand) => void,
): void {
  const addFile = (file: string, before: readonly string[] = []) => [...before, text("FILE")(file)];
  const init = program
    .command("init")
    .description("Write the configuration of a new closed cluster, and print its fingerprint.")
    .addArgument(
      new Argument("<SERVER...>", "every server of the cluster, as HOST or HOST:PORT").argParser(addServer),
    )
    .requiredOption(
      "--deploy-key <file>",
      "public SSH key that may deploy, or - to read it from stdin; can be repeated",
      addFile,
    )
    .option(
      "-c, --config-base-dir <dir>",
      `configuration directory to write (default: ${DEFAULT_CONFIG_DIRECTORY})`,
      text("DIR"),
    )
    .addOption(
      new Option("--name <name>", "name of the first base directory")
        .argParser(parseName)
        .default("site", "site"),
    )
    .option(
      "--directory <dir>",
      "where the servers store that base directory (default: /srv/ciruela/NAME)",
      text("DIR"),
    )
    .option(
      "--keep-versions <n>",
      `number of previous versions to keep for rollbacks (default: ${DEFAULT_KEEP_VERSIONS})`,
      parseCount,
    )
    .option("--cluster-key <file>", "use this cluster key instead of generating one", text("FILE"))
    .option(
      "--user <name|uid>",
      "the server's user, who will own the cluster key and the data (default: ciruela, if you are root)",
      parseUser,
    )
    .option(
      "--db-dir <dir>",
      "with -c, also create this database directory and the base directory, to run a server on this machine",
      text("DIR"),
    )
    .helpOption("-h, --help", "print this help")
    .addHelpText("after", HELP_FOOTER)
    .action((servers: readonly PeerEntry[], own: InitOptions) => {
      const global = program.opts<{ readonly configBaseDir: string; readonly dbDir: string }>();
      const configBaseDir = (own.configBaseDir ?? global.configBaseDir).replace(/(?<=.)\/+$/, "");
      const hasDbDir = own.dbDir !== undefined || program.getOptionValueSource("dbDir") === "cli";
      onCommand({
        kind: "init",
        configBaseDir,
        dbDir: own.dbDir ?? global.dbDir,
        isForThisMachine: hasDbDir || configBaseDir === DEFAULT_CONFIG_DIRECTORY,
        servers,
        deployKeyFiles: [...new Set(own.deployKey)],
        clusterKeyFile: own.clusterKey ?? null,
        name: own.name,
        directory: own.directory ?? null,
        keepVersions: own.keepVersions ?? null,
        user: own.user ?? null,
      });
    });
  addExamples(init, [
    "ciruela-server init --deploy-key id_ciruela.pub web1 web2 web3",
    "ciruela-server init -c cluster --deploy-key ci.pub --name flags 10.0.0.1",
  ]);
}

function addServer(text: string, before: readonly PeerEntry[] = []): readonly PeerEntry[] {
  const entries = text.split(",").map((each) => {
    const entry = parsePeer(each.trim());
    if (typeof entry === "string")
      throw new InvalidArgumentError(
        `${entry} ${quoteForMessage(each)}: give a host name or address, such as web1, 10.0.0.1 or [::1]:24783.`,
      );
    if (entry.host.endsWith(".pub"))
      throw new InvalidArgumentError("This looks like a key file: put --deploy-key before each key file.");
    return entry;
  });
  return [...before, ...entries].filter(
    (entry, at, all) => all.findIndex((each) => isSameServer(each, entry)) === at,
  );
}

export function isSameServer(one: PeerEntry, other: PeerEntry): boolean {
  return one.host === other.host && one.port === other.port;
}

function parseName(text: string): string {
  const [, name] = BASE_NAME.exec(text) ?? [];
  if (name !== undefined) return name;
  throw new InvalidArgumentError(
    "Use one name of letters, digits and the characters . _ -, such as site. Its paths are then /site/NAME.",
  );
}

function parseCount(text: string): number {
  if (/^[0-9]{1,9}$/.test(text)) return Number(text);
  throw new InvalidArgumentError(`${quoteForMessage(text)} is not a whole number.`);
}

function parseUser(text: string): string {
  if (/^\w[\w.@-]{0,63}$/.test(text)) return text;
  throw new InvalidArgumentError(`${quoteForMessage(text)} is not a user name or a numeric user ID.`);
}
