/**
 * Declarative command-line options. One spec defines an option's parser, its `--help` line and the type of its value.
 * This file also defines the options that commands share.
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { parseDuration } from "../../config/duration.ts";
import { type SelectedTarget, TARGET_NAME_PATTERN, TARGET_NAME_RULE } from "../../client/project/target.ts";
import { findPatternMistake } from "../../client/input/exclude-pattern.ts";
import { CANARY_SYNTAX, canaryStepsOf } from "../../client/input/canary-steps.ts";
import {
  CONFIRM_PLACEHOLDER,
  CONFIRM_SYNTAX,
  HOSTS_MAX,
  IMAGE_ID_PREFIX_SYNTAX,
  confirmRequirementOf,
  imageIdPrefixOf,
} from "../../client/input/values.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import type { ReadSettings, UploadSettings } from "../../client/settings.ts";
import { findRetainPatternMistake } from "../../client/input/retain.ts";
import { EXPIRY_MS_MAX } from "../../client/input/annotations.ts";
import { BLOCK_SIZE_SYNTAX, parseBlockSize } from "../../client/input/block-size.ts";

/**
 * Declares one command-line setting and the flags that set it. `absent` is its value when the user gives none of the
 * flags and they have no default.
 */
export type OptionSpec<Value> = { readonly options: readonly Option[]; readonly absent?: Value };
export type OptionSpecs = Readonly<Record<string, OptionSpec<unknown>>>;
export type OptionValues<OwnOptions extends OptionSpecs> = {
  readonly [Name in keyof OwnOptions]: OwnOptions[Name] extends OptionSpec<infer Value> ? Value : never;
};
type Parser<Value> = (text: string) => Value;

/** Registers options on a commander command. `common` holds the long flags that `--help` lists first, in that order. */
export function addOptions(command: Command, specs: OptionSpecs, common: readonly string[] = []): Command {
  const all = Object.entries(specs).flatMap(([name, { options }]) =>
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

export function readOptionValues<OwnOptions extends OptionSpecs>(
  command: Command,
  specs: OwnOptions,
): OptionValues<OwnOptions> {
  const values = Object.entries(specs).map(([name, spec]) => [
    name,
    command.getOptionValue(name) ?? spec.absent,
  ]);
  return Object.fromEntries(values) as OptionValues<OwnOptions>;
}

/** Declares a boolean option. For a flag that starts with `--no-`, the value is true unless the flag is given. */
export function flag(flags: string, description: string): OptionSpec<boolean> {
  const option = new Option(flags, description);
  return { options: [option], absent: option.negate };
}

export function optional<Value = string>(
  flags: string,
  description: string,
  parse?: Parser<Value>,
): OptionSpec<NoInfer<Value> | null> {
  return {
    options: [new Option(flags, description).argParser((text) => parse?.(text) ?? text)],
    absent: null,
  };
}

export function required(flags: string, description: string): OptionSpec<string> {
  return { options: [new Option(flags, description).makeOptionMandatory()] };
}

/** Declares an option with a default value, which is written as a user would type it. */
export function withDefault<Value>(
  defaultText: string,
  flags: string,
  description: string,
  parse: Parser<Value>,
): OptionSpec<Value> {
  return {
    options: [new Option(flags, description).default(parse(defaultText), defaultText).argParser(parse)],
  };
}

/** Declares an option that collects its values. `parse` may reject a value. */
export function repeated(
  flags: string,
  description: string,
  parse: Parser<string> = String,
): OptionSpec<readonly string[]> {
  const add = (text: string, before: readonly string[] = []) => [...before, parse(text)];
  return { options: [new Option(flags, `${description}; can be repeated`).argParser(add)], absent: [] };
}

/** Omits a rarely needed or obsolete option from `--help`. It keeps working, and the reference still lists it. */
export function hidden<Value>(spec: OptionSpec<Value>): OptionSpec<Value> {
  for (const option of spec.options) option.hideHelp();
  return spec;
}

function integerParser(min: number, max: number): Parser<number> {
  return (text) => {
    const value = /^[0-9]{1,9}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}.`);
  };
}

export function parseTargetName(text: string): string {
  if (TARGET_NAME_PATTERN.test(text)) return text;
  throw new InvalidArgumentError(`Expected a name: ${TARGET_NAME_RULE}.`);
}

export function parseDurationOption(text: string): number {
  const parsed = parseDuration(text);
  if (parsed.ok) return parsed.value;
  throw new InvalidArgumentError(parsed.detail);
}

/** Returns the parser of a duration from one second up to a limit. */
export function periodParser(maxMs: number, maxText: string): Parser<number> {
  return (text) => {
    const ms = parseDurationOption(text);
    if (ms >= 1_000 && ms <= maxMs) return ms;
    throw new InvalidArgumentError(`Expected a duration from 1 second to ${maxText}.`);
  };
}

/** Adapts a parser that returns null for invalid text. */
export function optionParser<Value>(parse: Parser<Value | null>, expected: string): Parser<Value> {
  return (text) => {
    const value = parse(text);
    if (value === null) throw new InvalidArgumentError(`Expected ${expected}.`);
    return value;
  };
}

export const parseImageIdPrefix = optionParser(imageIdPrefixOf, IMAGE_ID_PREFIX_SYNTAX);
export const parseConfirmCount = optionParser(confirmRequirementOf, CONFIRM_SYNTAX);
export const parseCanarySteps = optionParser(canaryStepsOf, CANARY_SYNTAX);

/** Parses a fraction from 0 to 1 into thousandths, so that thresholds can be compared with integer arithmetic. */
function parseThousandths(text: string): number {
  const value = /^[0-9]*\.?[0-9]+$/.test(text) ? Number(text) : Number.NaN;
  if (value >= 0 && value <= 1) return Math.round(value * 1_000);
  throw new InvalidArgumentError("Expected a number from 0 to 1, such as 0.75.");
}

const THREADS_MAX = 64;
const REDO_MAX = 100; // Upper limit for `--redo`. Each attempt downloads the index and uploads again.
/**
 * Help text that lists where the client looks for SSH keys when neither `-i` nor `-k` is given. It must match
 * `ssh-keys/private-keys.ts`.
 */
const DEFAULT_KEY_LOCATIONS =
  "$CIRUELA_KEY, ~/.ssh/id_ed25519, ~/.ssh/id_ciruela, ~/.ciruela/id_ed25519; if none exists, the keys in ssh-agent";

export const GLOBAL_OPTIONS = {
  port: withDefault(
    `${DEFAULT_PORT}`,
    "--port <N>",
    "TCP port for hosts that are given without one",
    integerParser(1, 65_535),
  ),
  diskThreads: hidden(
    withDefault(
      "4",
      "--disk-threads <N>",
      "maximum number of threads for reading large directories",
      integerParser(0, THREADS_MAX),
    ),
  ),
};
/** The values of the global options, plus the settings that every command receives. */
export type GlobalOptions = OptionValues<typeof GLOBAL_OPTIONS> & Pick<ReadSettings, "features" | "access">;

/**
 * Returns the options of every command that contacts servers.
 *
 * @param keyUse the start of the help text for `-i` and `-k`, which says what the key is used for
 */
export function accessOptions(keyUse: string) {
  const identityFiles = repeated("-i, --identity <FILE>", `${keyUse} the private key in FILE`);
  identityFiles.options[0]?.default([], DEFAULT_KEY_LOCATIONS);
  return {
    identityFiles,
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
/** The values that come from `--target` and `--proxy`, which the parser adds to every command that takes hosts. */
export type ConnectionOptions = {
  /** The target of the project file that supplied the hosts, if any. */
  readonly project?: SelectedTarget | undefined;
  /** The URL from `--proxy` or from the target. */
  readonly proxy?: string | undefined;
  /** The values of `RECORD_OPTIONS`, if the command has those and any is set. */
  readonly record?: Annotations | undefined;
};
export type AccessOptions = OptionValues<ReturnType<typeof accessOptions>> & ConnectionOptions;

/**
 * The choice of text format: true for `--plain`, false for `--concise`, and null if the terminal decides. Only commands
 * that have this option use the concise output.
 */
export const PLAIN_OPTION: OptionSpec<boolean | null> = {
  options: [
    new Option("--plain", "print the line-based output that scripts parse, even in a terminal"),
    new Option("--concise", "print the output for people, even without a terminal, as in a CI log").preset(
      false,
    ),
  ],
  absent: null,
};

export function trustedKeysOption(description: string): OptionSpec<string | null> {
  return optional("--trusted-keys <FILE>", description);
}

export function deadlineOption(defaultText: string): OptionSpec<number> {
  return withDefault(
    defaultText,
    "-t, --deadline <DUR>",
    "fail if the command has not finished after this time",
    parseDurationOption,
  );
}

/** Declares `--dir` for a command that needs it. The parser fails unless the user or a target supplies a value. */
export function dirOption(description: string): OptionSpec<string> {
  return { options: [new Option("-d, --dir <PATH>", description)] };
}

export const DIR_OPTION = dirOption(
  "path on the servers, such as /site/current (default without HOST: the target's destination)",
);

/** For commands that cover every path unless they are given one, as they are by a target. */
export const ALL_PATHS_OPTION: OptionSpec<boolean> = {
  options: [new Option("--all", "cover every path, not only the target's destination").conflicts("dir")],
  absent: false,
};

/**
 * Returns the options of read-only commands. These sign nothing, but use the user's keys to recognise the user's own
 * signatures.
 */
export function readOptions(defaultDeadline: string) {
  return {
    ...accessOptions("authenticate to closed clusters and recognise your own signatures with"),
    trustedKeys: trustedKeysOption("accept only versions signed by a key in FILE (authorized_keys format)"),
    deadlineMs: deadlineOption(defaultDeadline),
  };
}
/** The parsed options of a read-only command, whose hosts all belong to one cluster. */
export type ReadOptions = GlobalOptions &
  ConnectionOptions &
  OptionValues<ReturnType<typeof readOptions>> & { readonly entryPoints: readonly string[] };

/** Options that determine when enough servers have the image for an upload to succeed. */
const SUCCESS_CRITERIA_OPTIONS = {
  earlyMs: hidden(
    withDefault(
      "30s",
      "-e, --early-timeout <DUR>",
      "after this time, succeed without the remaining servers if --early-fraction and --early-hosts are both met",
      parseDurationOption,
    ),
  ),
  earlyShare: hidden(
    withDefault(
      "0.75",
      "--early-fraction <F>",
      "fraction of the known servers that must have the version for an early success",
      parseThousandths,
    ),
  ),
  earlyHosts: hidden(
    withDefault(
      "3",
      "--early-hosts <N>",
      "number of servers that must have the version for an early success, or all servers in a smaller cluster",
      integerParser(0, HOSTS_MAX),
    ),
  ),
  deadlineMs: deadlineOption("30min"),
  confirm: optional(
    `--confirm <${CONFIRM_PLACEHOLDER}>`,
    "succeed only when all servers configured for the path, or N of them, confirm that they have the version; majority needs more than half, and every server that is up; auto is like majority, but one server of a pair is enough if the other is down (default: all servers or, after 30s, three quarters of them and at least three)",
    parseConfirmCount,
  ),
  progressMs: optional(
    "--print-progress <DUR>",
    "print a progress line at this interval (default: 30s)",
    parseDurationOption,
  ),
};
/** The options from which the parser builds a command's `record`. */
export const RECORD_OPTIONS = {
  message: optional("--message <TEXT>", "record why you make this change, for `history`, `status` and hooks"),
  meta: repeated(
    "--meta <KEY=VALUE>",
    "record a value with the change, such as ticket=OPS-12",
    optionParser((text) => (text.includes("=") ? text : null), "KEY=VALUE, such as ticket=OPS-12"),
  ),
  environment: optional(
    "--environment <NAME>",
    "sign for this environment, which a directory with `environment` in server.yaml requires (default: the target's environment)",
  ),
};
export const ALLOW_OLDER_SERVERS_OPTION = flag(
  "--allow-older-servers",
  "proceed even if servers without support for records would keep serving the path",
);
export const EXPIRY_OPTIONS = {
  expiresMs: optional(
    "--expires <DURATION>",
    "delete the path after this time, such as 7d, unless it is deployed again",
    periodParser(EXPIRY_MS_MAX, "10 years"),
  ),
  allowOlderServers: ALLOW_OLDER_SERVERS_OPTION,
};
export const CANARY_OPTION = optional(
  "--canary <STEPS>",
  "roll out in steps, such as 1,10%,all or web1,all; if a hook fails on a canary, all servers return to the previous version; `all` alone uses no canaries (default: the target's `canary`)",
  parseCanarySteps,
);
export const UPLOAD_OPTIONS = {
  ...accessOptions("sign with"),
  multiple: flag(
    "-m, --multiple",
    "treat the hosts as servers of one cluster instead of uploading to each separately; `--` starts another cluster",
  ),
  ...RECORD_OPTIONS,
  ...SUCCESS_CRITERIA_OPTIONS,
};
export const ONE_CLUSTER_OPTIONS = {
  ...UPLOAD_OPTIONS,
  multiple: hidden(
    flag("-m, --multiple", "has no effect, because this command always treats its hosts as one cluster"),
  ),
  dir: DIR_OPTION,
};

/** The parsed options common to all commands that upload. */
export type ClusterOptions = GlobalOptions &
  AccessOptions &
  OptionValues<typeof SUCCESS_CRITERIA_OPTIONS> &
  UploadSettings;

/** Accepts a pattern in gitignore syntax, unless it is a known mistake. */
function parsePattern(pattern: string, findMistake = findPatternMistake): string {
  const mistake = findMistake(pattern);
  if (mistake === null) return pattern;
  throw new InvalidArgumentError(`The pattern ${mistake.what}: ${mistake.remedy}.`);
}

export const EXCLUDE_OPTION = repeated(
  "--exclude <PATTERN>",
  "leave out the local files that match PATTERN (gitignore syntax), in addition to those in .ciruelaignore",
  parsePattern,
);
export const EXECUTABLE_OPTION = repeated(
  "--executable <PATTERN>",
  "treat the local files that match PATTERN (gitignore syntax) as executable, or with !PATTERN as not executable; on Windows, other files keep the bit of the current version",
  parsePattern,
);
export const COPY_OUTSIDE_LINKS_OPTION = flag(
  "--copy-outside-links",
  "treat each relative symbolic link that leaves the local directory as a copy of its target",
);
export const BLOCK_SIZE_OPTION = optional(
  "--block-size <SIZE>",
  "hash the local files in blocks of 32KiB or 1MiB; large blocks are faster for large files, and need servers that support them (default: auto, which is 32KiB unless the version needs more, from about 53 GB)",
  optionParser(parseBlockSize, BLOCK_SIZE_SYNTAX),
);
export const RETAIN_OPTION = repeated(
  "--retain <PATTERN>",
  "serve the new files that match PATTERN (gitignore syntax) on every server before any server switches, and keep the old ones, so that no page loses its assets",
  (pattern) => parsePattern(pattern, findRetainPatternMistake),
);
export const RETAIN_OPTIONS = {
  retain: RETAIN_OPTION,
  retainForMs: optional(
    "--retain-for <DURATION>",
    "how long a retained file stays after it has left the live version (default: 24h)",
    parseDurationOption,
  ),
  dropRetained: flag("--drop-retained", "remove all retained files, and deploy in one step"),
};
export const ALLOW_EMPTY_OPTION = flag(
  "--allow-empty",
  "allow a source with no files, or only dangling links, to replace a version that has files; without this option, the client prompts on a terminal and otherwise fails",
);
export const ALLOW_EMPTY_PIPE_OPTION = flag(
  "--allow-empty",
  "deploy an empty file if a pipe has no data, which usually means that its writer has failed",
);
/**
 * `--no-cache` is needed for sources written through memory maps, because such writes may not update file timestamps.
 */
const CACHE_OPTION = flag(
  "--no-cache",
  "read every file, even if its size and timestamps have not changed since the last upload",
);
/** The options of the commands that scan a source directory. */
export const SOURCE_OPTIONS = {
  exclude: EXCLUDE_OPTION,
  executable: EXECUTABLE_OPTION,
  copyOutsideLinks: COPY_OUTSIDE_LINKS_OPTION,
  blockSize: BLOCK_SIZE_OPTION,
  allowEmpty: ALLOW_EMPTY_OPTION,
  cache: CACHE_OPTION,
};
/** The `--redo` option, which reapplies a change that lost the race against a concurrent deployment. */
const REDO_OPTION = withDefault(
  "0",
  "--redo <N>",
  "if another change is deployed first, reapply yours on top of it, up to N times",
  integerParser(0, REDO_MAX),
);
/**
 * The `--old-image` option, which names the version that a change is based on when an earlier command downloaded that
 * version.
 */
export const OLD_IMAGE_OPTION = optional(
  "--old-image <VERSION>",
  "fail unless the current version has this image ID or ID prefix",
  parseImageIdPrefix,
);
/** A `--help` paragraph for every command whose upload is conditional on the current version. */
export const CONDITIONAL_REMARK =
  "The change is a compare-and-swap: it takes effect only on the version that you started from, and needs a majority of the directory's voters. Without a majority, the command changes nothing and waits until the deadline. See docs/guarantees.md.";
export const WITHOUT_MAJORITY_OPTION = flag(
  "--without-majority",
  "if no majority of the voters is available, make a conditional change anyway; it can then erase a concurrent change, or be erased by one",
);
export const TRUSTED_BASE_OPTION = trustedKeysOption(
  "require the current version to be signed by a key in FILE (authorized_keys format)",
);

/** The options of the commands that change some files of the current version. */
export const CHANGE_OPTIONS = {
  redo: REDO_OPTION,
  withoutMajority: WITHOUT_MAJORITY_OPTION,
  oldImage: OLD_IMAGE_OPTION,
};
