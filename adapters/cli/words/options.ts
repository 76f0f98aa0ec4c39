/** Options as a table: the parser, the line of `--help` and the type of a value follow from one row. And the rows that commands share. */
import { type Command, InvalidArgumentError, Option } from "commander";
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

export function addOptions(command: Command, rows: Options): Command {
  for (const [name, { options }] of Object.entries(rows))
    for (const option of options)
      command.addOption(Object.assign(Object.create(option) as Option, { attributeName: () => name }));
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

export function repeated(flags: string, about: string, without = "none"): Row<readonly string[]> {
  const add = (value: string, before: readonly string[]) => [...before, value];
  return { options: [new Option(flags, `${about}; repeatable`).default([], without).argParser(add)] };
}

/** An option that scripts of 0.6.12 may have, and that `--help` does not show. */
export function hidden(flags: string, about: string): Option {
  return new Option(flags, about).hideHelp();
}

export function integer(min: number, max: number): Parser<number> {
  return (text) => {
    const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Write a whole number from ${min} to ${max}.`);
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
  throw new InvalidArgumentError("Write an image id, or at least its first 4 digits.");
}

/** How many servers must confirm to the client that they have the image. */
function confirmation(text: string): Confirm {
  if (text === "all") return text;
  const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : 0;
  if (value >= 1 && value <= HOSTS_MAX) return value;
  throw new InvalidArgumentError(`Write all, or a whole number from 1 to ${HOSTS_MAX}.`);
}

/** Thousandths, because decisions are made with integers. */
function fraction(text: string): number {
  const value = /^[0-9]*\.?[0-9]+$/.test(text) ? Number(text) : Number.NaN;
  if (value >= 0 && value <= 1) return Math.round(value * 1_000);
  throw new InvalidArgumentError("Write a number from 0 to 1, such as 0.75.");
}

export const PORT = 24_783;
const THREADS_MAX = 64;
const HOSTS_MAX = 1_000_000;
const REDO_MAX = 100; // each reads the directory and uploads once more
/** Where keys are searched without -i and -k, as in `keys/private.ts`. */
const USUAL_KEYS =
  "the variable CIRUELA_KEY, ~/.ssh/id_ed25519, ~/.ssh/id_ciruela, ~/.ciruela/id_ed25519; if there is none, those of ssh-agent";

export const GLOBAL_OPTIONS = {
  port: usually(
    `${PORT}`,
    "--port <N>",
    "connect to this TCP port of each server that is named without one",
    integer(1, 65_535),
  ),
  diskThreads: usually(
    "4",
    "--disk-threads <N>",
    "read large directories with up to this many threads",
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
    identityFiles: repeated("-i, --identity <FILE>", `${keyUse} this private key file`, USUAL_KEYS),
    identityVariables: repeated(
      "-k, --key-from-env <VAR>",
      `${keyUse} the private key in this environment variable`,
    ),
    cluster: optional(
      "--cluster <FINGERPRINT|FILE>",
      "speak only TLS, and only to servers with this cluster key; FILE has its fingerprint (default: $CIRUELA_CLUSTER, or the key of the first connection)",
    ),
    json: flag("--json", "print one JSON object per line on stdout; the last one has the type `result`"),
  };
}
export type AccessOptions = Values<ReturnType<typeof accessOptions>>;

export function trustedKeys(about: string): Row<string | null> {
  return optional("--trusted-keys <FILE>", about);
}

function deadline(usual: string): Row<number> {
  return usually(usual, "-t, --deadline <DUR>", "give up after this time", duration);
}

export const DIR = required("-d, --dir <PATH>", "uploaded directory, such as /site/current");

/** A command that reads signs nothing: it shows whether one of the user's keys has signed the image. */
export function readOptions(usualDeadline: string) {
  return {
    ...accessOptions("sign in to closed clusters with, and recognize signatures of,"),
    trustedKeys: trustedKeys(
      "accept only images that a key of this file has signed; its format is that of authorized_keys",
    ),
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
    "succeed after this time if enough servers have the image",
    duration,
  ),
  earlyShare: usually(
    "0.75",
    "--early-fraction <F>",
    "require this share of the known servers for that",
    fraction,
  ),
  earlyHosts: usually(
    "3",
    "--early-hosts <N>",
    "require at least this many servers for that, or all if the cluster has fewer",
    integer(0, HOSTS_MAX),
  ),
  deadlineMs: deadline("30min"),
  confirm: optional(
    "--confirm <all|N>",
    "succeed only when all servers with the path, or N of them, have confirmed to the client that they have the image; there is no early success then",
    confirmation,
  ),
  progressMs: optional(
    "--print-progress <DUR>",
    "print a line about the progress at this interval (default: 30sec)",
    duration,
  ),
};
export const UPLOAD_OPTIONS = {
  ...accessOptions("sign with"),
  multiple: flag("-m, --multiple", "treat all entry points as one cluster; `--` separates clusters"),
  ...ENOUGH_OPTIONS,
};
export const ONE_CLUSTER_OPTIONS = {
  ...UPLOAD_OPTIONS,
  multiple: flag(
    "-m, --multiple",
    "without effect: all hosts belong to one cluster; for another cluster run the command again",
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
  "let a source without files replace an image with files; otherwise the client asks at a terminal, or refuses",
);
/** For sources that are changed through memory maps: the times of such a file stay the same. */
export const CACHE = flag(
  "--no-cache",
  "read every file, also those with the same size and times as at the last upload",
);
/** For changes that another one overtakes. */
export const REDO = usually(
  "0",
  "--redo <N>",
  "reapply this change, up to N times, if another one was uploaded first",
  integer(0, REDO_MAX),
);
/** For changes that were made of what an earlier command has read. */
export const OLD_IMAGE = optional(
  "--old-image <VERSION>",
  "change the directory only while it is this image: its id, or the first digits",
  version,
);
export const TRUSTED_BASE = trustedKeys(
  "change only an image that a key of this file has signed; its format is that of authorized_keys",
);
