/** Options as a table: the parser, the line of `--help` and the type of a value follow from one row. And the rows that commands share. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { assert } from "../../../kernel/assert.ts";
import type { ClusterJob, Confirm } from "../../../kernel/client/uploader.ts";
import type { Features } from "../../../kernel/features/feature.ts";
import { parseDuration } from "../../config/duration.ts";

/** One value, with the options that set it. `absent`: the value when no option is given and none has a default. */
export type Row<Value> = { readonly options: readonly Option[]; readonly absent?: Value };
export type Options = Readonly<Record<string, Row<unknown>>>;
export type Values<Own extends Options> = {
  readonly [Name in keyof Own]: Own[Name] extends Row<infer Value> ? Value : never;
};
type Parser<Value> = (text: string) => Value;

/** @param common  long flags of the options that `--help` lists first, in this order */
export function addOptions(command: Command, rows: Options, common: readonly string[] = []): Command {
  const all = Object.entries(rows).flatMap(([name, { options }]) =>
    options.map(
      (option): Option => Object.assign(Object.create(option) as Option, { attributeName: () => name }),
    ),
  );
  const first = common.flatMap((wanted) => all.filter(({ long }) => long === wanted));
  assert(first.length === common.length, "every common option is an option of the command");
  for (const option of first) command.addOption(option.helpGroup("Common options:"));
  for (const option of all) if (!first.includes(option)) command.addOption(option);
  return command;
}

export function valuesOf<Own extends Options>(command: Command, rows: Own): Values<Own> {
  const values = Object.entries(rows).map(([name, row]) => [
    name,
    command.getOptionValue(name) ?? row.absent,
  ]);
  return Object.fromEntries(values) as Values<Own>;
}

/** With `--no-` in front the value is true unless the option is given. */
export function flag(flags: string, about: string): Row<boolean> {
  return { options: [new Option(flags, about)], absent: false };
}

export function optional<Value = string>(
  flags: string,
  about: string,
  parse?: Parser<Value>,
): Row<NoInfer<Value> | null> {
  return { options: [new Option(flags, about).argParser((text) => parse?.(text) ?? text)], absent: null };
}

export function required(flags: string, about: string): Row<string> {
  return { options: [new Option(flags, about).makeOptionMandatory()] };
}

/** @param usual  the default, as a user would write it */
export function usually<Value>(
  usual: string,
  flags: string,
  about: string,
  parse: Parser<Value>,
): Row<Value> {
  return { options: [new Option(flags, about).default(parse(usual), usual).argParser(parse)] };
}

export function repeated(flags: string, about: string, without?: string): Row<readonly string[]> {
  const add = (value: string, before: readonly string[] = []) => [...before, value];
  const option = new Option(flags, `${about}; can be repeated`).argParser(add);
  return { options: [without === undefined ? option : option.default([], without)], absent: [] };
}

/** An option that scripts of 0.6.12 may have, and that `--help` does not show. */
export function hidden(flags: string, about: string): Option {
  return new Option(flags, about).hideHelp();
}

export function integer(min: number, max: number): Parser<number> {
  return (text) => {
    const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}.`);
  };
}

export function duration(text: string): number {
  const parsed = parseDuration(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError(parsed.detail);
}

/** An image id or its beginning. Four digits tell the versions of a path apart, and are no slip of a finger. */
export function version(text: string): string {
  if (/^[0-9a-f]{4,64}$/i.test(text)) return text.toLowerCase();
  throw new InvalidArgumentError("Expected an image ID, or a prefix of at least 4 hexadecimal digits.");
}

/** How many servers must confirm to the client that they have the image. */
function confirmation(text: string): Confirm {
  if (text === "all") return text;
  const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : 0;
  if (value >= 1 && value <= HOSTS_MAX) return value;
  throw new InvalidArgumentError(`Expected "all" or a whole number from 1 to ${HOSTS_MAX}.`);
}

/** Thousandths, because decisions are made with integers. */
function fraction(text: string): number {
  const value = /^[0-9]*\.?[0-9]+$/.test(text) ? Number(text) : Number.NaN;
  if (value >= 0 && value <= 1) return Math.round(value * 1_000);
  throw new InvalidArgumentError("Expected a number from 0 to 1, such as 0.75.");
}

export const PORT = 24_783;
const THREADS_MAX = 64;
const HOSTS_MAX = 1_000_000;
const REDO_MAX = 100; // each reads the directory and uploads once more
/** Where keys are searched without -i and -k, as in `keys/private.ts`. */
const USUAL_KEYS =
  "$CIRUELA_KEY, ~/.ssh/id_ed25519, ~/.ssh/id_ciruela, ~/.ciruela/id_ed25519; if none exists, the keys in ssh-agent";

export const GLOBAL_OPTIONS = {
  port: usually(`${PORT}`, "--port <N>", "TCP port for hosts that are given without one", integer(1, 65_535)),
  diskThreads: usually(
    "4",
    "--disk-threads <N>",
    "maximum number of threads for reading large directories",
    integer(0, THREADS_MAX),
  ),
};
/** `features`: those that are not disabled. */
export type Globals = Values<typeof GLOBAL_OPTIONS> & { readonly features: Features };

/**
 * Options of every command that speaks to servers.
 * @param keyUse  what a key of `-i` and `-k` is for
 */
export function accessOptions(keyUse: string) {
  return {
    identityFiles: repeated("-i, --identity <FILE>", `${keyUse} the private key in FILE`, USUAL_KEYS),
    identityVariables: repeated(
      "-k, --key-from-env <VAR>",
      `${keyUse} the private key in the environment variable VAR`,
    ),
    cluster: optional(
      "--cluster <FINGERPRINT|FILE>",
      "require TLS and the cluster key with this fingerprint, which may be read from FILE (default: $CIRUELA_CLUSTER, or the key seen on the first connection)",
    ),
    json: flag("--json", "print one JSON object per line on stdout; the last one has the type `result`"),
  };
}
export type AccessOptions = Values<ReturnType<typeof accessOptions>>;

/** A command with this option uses the concise format in a terminal. */
export const PLAIN = flag("--plain", "print the line-based output that scripts parse, even in a terminal");

export function trustedKeys(about: string): Row<string | null> {
  return optional("--trusted-keys <FILE>", about);
}

function deadline(usual: string): Row<number> {
  return usually(
    usual,
    "-t, --deadline <DUR>",
    "fail if the command has not finished after this time",
    duration,
  );
}

export const DIR = required("-d, --dir <PATH>", "path on the servers, such as /site/current");

/** A command that reads signs nothing: it shows whether one of the user's keys has signed the image. */
export function readOptions(usualDeadline: string) {
  return {
    ...accessOptions("authenticate to closed clusters and recognise your own signatures with"),
    trustedKeys: trustedKeys("accept only versions signed by a key in FILE (authorized_keys format)"),
    deadlineMs: deadline(usualDeadline),
  };
}
/** All hosts belong to one cluster. */
export type ReadOptions = Globals &
  Values<ReturnType<typeof readOptions>> & { readonly entryPoints: readonly string[] };

/** When enough servers have the image. */
export const ENOUGH_OPTIONS = {
  earlyMs: usually(
    "30s",
    "-e, --early-timeout <DUR>",
    "after this time, succeed without the remaining servers if --early-fraction and --early-hosts are both met",
    duration,
  ),
  earlyShare: usually(
    "0.75",
    "--early-fraction <F>",
    "fraction of the known servers that must have the version for an early success",
    fraction,
  ),
  earlyHosts: usually(
    "3",
    "--early-hosts <N>",
    "number of servers that must have the version for an early success, or all servers in a smaller cluster",
    integer(0, HOSTS_MAX),
  ),
  deadlineMs: deadline("30min"),
  confirm: optional(
    "--confirm <all|N>",
    "succeed only when all servers configured for the path, or N of them, confirm that they have the version; disables early success",
    confirmation,
  ),
  progressMs: optional(
    "--print-progress <DUR>",
    "print a progress line at this interval (default: 30s)",
    duration,
  ),
};
export const UPLOAD_OPTIONS = {
  ...accessOptions("sign with"),
  multiple: flag(
    "-m, --multiple",
    "treat the hosts as servers of one cluster instead of uploading to each separately; `--` starts another cluster",
  ),
  ...ENOUGH_OPTIONS,
};
export const ONE_CLUSTER_OPTIONS = {
  ...UPLOAD_OPTIONS,
  multiple: flag(
    "-m, --multiple",
    "has no effect, because this command always treats its hosts as one cluster",
  ),
  dir: DIR,
};

/** Of every command that uploads. */
export type ClusterOptions = Globals &
  AccessOptions &
  Values<typeof ENOUGH_OPTIONS> & {
    readonly clusters: readonly ClusterJob[];
    /** A file with the only keys whose versions the command builds on. */
    readonly trustedKeys: string | null;
    /** Digests of the source are kept for the next upload of it, and those of the last one are taken. */
    readonly cache?: boolean;
  };

export const ALLOW_EMPTY = flag(
  "--allow-empty",
  "allow a source with no files to replace a version that has files; without this option, the client prompts on a terminal and otherwise fails",
);
/** For sources that are changed through memory maps: the times of such a file stay the same. */
export const CACHE = flag(
  "--no-cache",
  "read every file, even if its size and timestamps have not changed since the last upload",
);
/** For changes that another one overtakes. */
export const REDO = usually(
  "0",
  "--redo <N>",
  "if another change is deployed first, reapply yours on top of it, up to N times",
  integer(0, REDO_MAX),
);
/** For changes that were made of what an earlier command has read. */
export const OLD_IMAGE = optional(
  "--old-image <VERSION>",
  "fail if the server reports a current version other than this image ID or ID prefix",
  version,
);
/** A remark for every command whose upload is conditional on the current version. */
export const CONDITIONAL_REMARK =
  "A server rejects the change if its current version is not the one that the change is based on. Each server checks only its own copy, so this is not a lock: a change made through a server that is behind or cut off can overwrite one that already succeeded. See docs/guarantees.md.";
export const TRUSTED_BASE = trustedKeys(
  "require the current version to be signed by a key in FILE (authorized_keys format)",
);
