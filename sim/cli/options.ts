/** Value parsers and option definitions that several simulator commands share. */
import { parseTime } from "../scenarios/script/word-parsers.ts";
import { flag, optional, type OptionParser, SimUsageError, type OptionValues } from "./command-spec.ts";

export type SeedRange = { readonly kind: "seeds"; readonly from: number; readonly to: number };
/**
 * A script file to run. If `seeds` is set, each one replaces the script's own seed, which varies the random delays and
 * losses.
 */
export type ScriptFile = {
  readonly kind: "script";
  readonly file: string;
  readonly seeds?: SeedRange;
  readonly hasCast?: true;
  readonly hasInvariant?: true;
};
/** The user's files that a run loads: a custom protocol in place of the kernel, or another invariant for the kernel. */
export type PlugIns = { readonly cast?: string | null; readonly invariant?: string | null };
export type RunTarget = SeedRange | ScriptFile;
/**
 * One part of a range of seeds that is split into `of` parts. Part number `at` takes the seeds at offsets `at`,
 * `at + of`, `at + 2 * of` and so on.
 */
export type Shard = { readonly at: number; readonly of: number };

export const SINGLE_SHARD: Shard = { at: 0, of: 1 };
/** Maximum number of positional arguments on a command line. */
export const POSITIONALS_MAX = 10_000;
/** Maximum cluster size for the performance measurements. */
export const SERVERS_MAX = 10_000;
const SEED_MAX = Number.MAX_SAFE_INTEGER;
const JOBS_MAX = 256;
const SHARDS_MAX = 1_000_000;

export const asText: OptionParser<string> = (_, text) => text;

export function asInteger(min: number, max: number): OptionParser<number> {
  return (option, text) =>
    parseInteger(text, min, max) ?? rejectOption(option, text, `not a whole number from ${min} to ${max}`);
}

export const asSeed = asInteger(0, SEED_MAX);

/** Also accepts `fresh`, which grows with the time faster than a hunt uses seeds up, so that no two hunts overlap. */
export const asFirstSeed: OptionParser<number> = (option, text) =>
  text === "fresh"
    ? Date.now()
    : (parseInteger(text, 0, SEED_MAX) ??
      rejectOption(option, text, `neither \`fresh\` nor a whole number from 0 to ${SEED_MAX}`));

export const asMinutes: OptionParser<number> = (option, text) =>
  /^\d{1,5}(\.\d+)?$/.test(text) ? Number(text) : rejectOption(option, text, "not a number");

/** Returns a parser for a comma-separated list such as `3,10,30`. It preserves the order. */
export function asList<Value>(read: OptionParser<Value>): OptionParser<readonly Value[]> {
  return (option, text) => text.split(",").map((each) => read(option, each));
}

export function asOneOf<const Word extends string>(words: readonly Word[]): OptionParser<Word> {
  return (option, text) =>
    words.find((word) => word === text) ?? rejectOption(option, text, `not one of ${words.join(", ")}`);
}

/** Parses an inclusive range of seeds such as `1..300`. */
export const asSeeds: OptionParser<SeedRange> = (option, text) => {
  const [first = "", last = "", extra] = text.split("..");
  const [from, to] = [parseInteger(first, 0, SEED_MAX), parseInteger(last, 0, SEED_MAX)];
  if (from === null || to === null || extra !== undefined || to < from)
    return rejectOption(option, text, "not a range like 1..300");
  return { kind: "seeds", from, to };
};

/** Parses a time such as `2s`, `1500ms` or `7us` into simulated microseconds. */
export const asTime: OptionParser<number> = (option, text) =>
  parseTime(text) ?? rejectOption(option, text, "not a time like 2s or 1500ms");

/** Parses a shard such as `2/3`, which means the second of three. */
export const asShard: OptionParser<Shard> = (option, text) => {
  const [at = "", of = "", extra] = text.split("/");
  const count = parseInteger(of, 1, SHARDS_MAX);
  const nth = count === null ? null : parseInteger(at, 1, count);
  if (nth === null || count === null || extra !== undefined)
    return rejectOption(option, text, "not a shard like 2/3");
  return { at: nth - 1, of: count };
};

export function rejectOption(option: string, text: string, problem: string): never {
  throw new SimUsageError(`${option} ${text} is ${problem}`);
}

function parseInteger(text: string, min: number, max: number): number | null {
  const value = Number(text);
  return /^\d{1,16}$/.test(text) && value >= min && value <= max ? value : null;
}

export const JOBS_OPTION = {
  "--jobs": optional("N", asInteger(1, JOBS_MAX), "number of worker processes; does not affect results"),
};
export const MUTANT_OPTION = {
  "--mutant": optional(
    "NAME",
    asText,
    "plant the bug NAME.mutant from test/simulation/mutants/ in a copy of the kernel",
  ),
};
export const PROTOCOL_OPTIONS = {
  ...MUTANT_OPTION,
  "--cast": optional("FILE", asText, "simulate another protocol (see docs/dev/own-protocol.md)"),
  "--invariant": optional("FILE", asText, "also check the invariant in this file (see docs/dev/plug-ins.md)"),
};
export const MULTI_SEED_OPTIONS = {
  ...PROTOCOL_OPTIONS,
  "--shard": optional("I/N", asShard, "run one part of the seeds: 2/3 is the second of three"),
  "--out": optional("FILE", asText, "write one result line per seed, for `merge` and `map`"),
  "--verbose": flag("print the full summary of several runs"),
  ...JOBS_OPTION,
};

/** The optional positional argument that names a script, as an alternative to `--script`. `-` means standard input. */
export const FILE_ARGUMENT = ["[FILE]", 0, 1] as const;
export const SCRIPT_OPTION = {
  "--script": optional("FILE", asText, "the script to run; the same as the FILE argument"),
};
export const SINGLE_RUN_OPTIONS = {
  "--seed": optional("N", asSeed, "the seed to run; with a script, replaces the script's seed"),
  ...SCRIPT_OPTION,
};

type RunTargetOptions = OptionValues<typeof SCRIPT_OPTION> &
  PlugIns & {
    readonly seed?: number | null;
    readonly seeds?: SeedRange | null;
  };

/** Determines from the options whether to run seeds or a script. Throws `SimUsageError` if they conflict or select nothing. */
export function parseRunTarget({
  words: [word],
  script,
  seed = null,
  seeds: seedRange = null,
  cast = null,
  invariant = null,
}: RunTargetOptions): RunTarget {
  if (seed !== null && seedRange !== null) throw new SimUsageError("--seed cannot be combined with --seeds");
  const seeds: SeedRange | null = seed === null ? seedRange : { kind: "seeds", from: seed, to: seed };
  const file = script ?? word;
  if (file === undefined && seeds !== null) return seeds;
  if (file === undefined || (script !== null && word !== undefined))
    throw new SimUsageError("give a seed or one script");
  return {
    kind: "script",
    file,
    ...(cast === null ? {} : { hasCast: true }),
    ...(invariant === null ? {} : { hasInvariant: true }),
    ...(seeds === null ? {} : { seeds }),
  };
}
