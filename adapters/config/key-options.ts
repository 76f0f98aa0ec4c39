/** The commands of `ciruela-server` beside the server itself: they make and read the key of a cluster. */
import { Argument, type Command, InvalidArgumentError } from "commander";
import { TOKEN_NAME } from "./tokens-file.ts";

export type KeyCommand =
  | { readonly kind: "keygen"; readonly file: string; readonly isAdded: boolean }
  /** The page token of this configuration folder. */
  | { readonly kind: "token"; readonly configBaseDir: string }
  /** A new named token. */
  | {
      readonly kind: "add_token";
      readonly configBaseDir: string;
      readonly name: string;
      readonly isForMetrics: boolean;
    };

type TokenOptions = { readonly configBaseDir?: string; readonly add?: string; readonly metrics: boolean };

/**
 * @param program  whose options may also stand in front of a command
 * @param text     checks a name
 */
export function describeKeyCommands(
  program: Command,
  text: (what: string) => (value: string) => string,
  chosen: (command: KeyCommand) => void,
): void {
  program
    .command("keygen")
    .description("Make a key for the servers of a cluster, and print its fingerprint.")
    .allowExcessArguments(false)
    .addArgument(new Argument("<FILE>", "new file for the key").argParser(text("FILE")))
    .option("--add", "put the new key second into the existing file, to replace the first one", false)
    .helpOption("-h, --help", "print this help")
    .action((file: string, { add }: { readonly add: boolean }) =>
      chosen({ kind: "keygen", file, isAdded: add }),
    );
  program
    .command("token")
    .description("Print the token with which browsers and Prometheus read the pages of a closed cluster.")
    .allowExcessArguments(false)
    .option("-c, --config-base-dir <dir>", "configuration folder, which has cluster.key", text("DIR"))
    .option("--add <name>", "make a token that ends when its line is removed from page-tokens.txt", tokenName)
    .option("--metrics", "with --add: the token opens /metrics alone", false)
    .helpOption("-h, --help", "print this help")
    .action(({ add: name, metrics: isForMetrics, ...own }: TokenOptions, command: Command) => {
      const configBaseDir =
        own.configBaseDir ?? program.opts<{ readonly configBaseDir: string }>().configBaseDir;
      if (name !== undefined) return chosen({ kind: "add_token", configBaseDir, name, isForMetrics });
      if (isForMetrics)
        command.error("--metrics needs --add NAME: the token of the cluster key opens all pages");
      chosen({ kind: "token", configBaseDir });
    });
}

function tokenName(text: string): string {
  if (TOKEN_NAME.test(text)) return text;
  throw new InvalidArgumentError(
    "A name has at most 64 letters, digits and . _ @ -, and begins with a letter or digit.",
  );
}
