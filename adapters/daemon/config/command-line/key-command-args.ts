/**
 * Defines the `keygen` and `token` subcommands of `ciruela-server`, which manage the cluster key and status page
 * tokens.
 */
import { Argument, type Command, InvalidArgumentError } from "commander";
import { addExamples } from "../help-examples.ts";
import { TOKEN_NAME } from "../credentials/tokens-file.ts";

export type KeyCommand =
  | { readonly kind: "keygen"; readonly file: string; readonly isAdded: boolean }
  /** Prints the status page token that is derived from the cluster key. */
  | { readonly kind: "token"; readonly configBaseDir: string }
  /** Creates a new named token. */
  | {
      readonly kind: "add_token";
      readonly configBaseDir: string;
      readonly name: string;
      readonly isForMetrics: boolean;
    };

type TokenOptions = { readonly configBaseDir?: string; readonly add?: string; readonly metrics: boolean };

/**
 * Registers the subcommands.
 *
 * @param program  the root command, whose options may also precede a subcommand
 * @param text  creates a validator for a path argument
 */
export function registerKeyCommands(
  program: Command,
  text: (what: string) => (value: string) => string,
  onCommand: (command: KeyCommand) => void,
): void {
  const keygen = program
    .command("keygen")
    .description("Generate a cluster key and print its fingerprint.")
    .allowExcessArguments(false)
    .addArgument(new Argument("<FILE>", "file to create").argParser(text("FILE")))
    .option("--add", "add a second key to an existing file, to rotate the cluster key", false)
    .helpOption("-h, --help", "print this help")
    .action((file: string, { add }: { readonly add: boolean }) =>
      onCommand({ kind: "keygen", file, isAdded: add }),
    );
  addExamples(keygen, [
    "ciruela-server keygen cluster.key          # generate the first key",
    "ciruela-server keygen --add cluster.key    # start a key rotation",
  ]);
  const token = program
    .command("token")
    .description("Print the token that browsers and Prometheus need to access a closed cluster.")
    .allowExcessArguments(false)
    .option("-c, --config-base-dir <dir>", "configuration directory that contains cluster.key", text("DIR"))
    .option(
      "--add <name>",
      "create a named token, which you can revoke by removing its line from page-tokens.txt",
      parseTokenName,
    )
    .option("--metrics", "with --add, restrict the token to /metrics", false)
    .helpOption("-h, --help", "print this help")
    .action(({ add: name, metrics: isForMetrics, ...own }: TokenOptions, command: Command) => {
      const configBaseDir =
        own.configBaseDir ?? program.opts<{ readonly configBaseDir: string }>().configBaseDir;
      if (name !== undefined) return onCommand({ kind: "add_token", configBaseDir, name, isForMetrics });
      if (isForMetrics)
        command.error(
          "--metrics requires --add NAME, because the token derived from the cluster key grants access to all endpoints",
        );
      onCommand({ kind: "token", configBaseDir });
    });
  addExamples(token, [
    "ciruela-server token                               # print the cluster's token",
    "ciruela-server token --add prometheus --metrics    # create a named token",
  ]);
}

function parseTokenName(text: string): string {
  if (TOKEN_NAME.test(text)) return text;
  throw new InvalidArgumentError(
    "A name must start with a letter or digit, and contain at most 64 letters, digits and the characters . _ @ -",
  );
}
