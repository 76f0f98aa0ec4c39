/** Value parsers and option definitions that several simulator commands share. */
import { parseTime } from "../script/parse-words.ts";
import { optional, type Read, Usage, type Values } from "./command.ts";

export type Seeds = { readonly kind: "seeds"; readonly from: number; readonly to: number };
/**
 * A script file to run. If `seeds` is set, each one replaces the script's own seed, which varies the random delays and
 * losses.
 */
export type ScriptFile = {
  readonly kind: "script";
  readonly file: string;
  readonly seeds?: Seeds;
  readonly hasCast?: true;
};
export type What = Seeds | ScriptFile;
/** One of `of` shards. It takes the seeds at offsets `at`, `at + of`, `at + 2 * of` and so on. */
export type Shard = { readonly at: number; readonly of: number };

export const WHOLE: Shard = { at: 0, of: 1 };
/** Maximum number of positional arguments on a command line. */
export const WORDS_MAX = 10_000;
/** Maximum cluster size for the performance measurements. */
export const SERVERS_MAX = 10_000;
const SEED_MAX = Number.MAX_SAFE_INTEGER;
const JOBS_MAX = 256;
const SHARDS_MAX = 1_000_000;

export const asText: Read<string> = (_, text) => text;

export function asWhole(least: number, most: number): Read<number> {
  return (option, text) =>
    whole(text, least, most) ?? refuse(option, text, `not a whole number from ${least} to ${most}`);
}

export const asSeed = asWhole(0, SEED_MAX);

/** Returns a parser for a comma-separated list such as `3,10,30`. It preserves the order. */
export function asList<Value>(read: Read<Value>): Read<readonly Value[]> {
  return (option, text) => text.split(",").map((each) => read(option, each));
}

export function asOneOf<const Word extends string>(words: readonly Word[]): Read<Word> {
  return (option, text) =>
    words.find((word) => word === text) ?? refuse(option, text, `not one of ${words.join(", ")}`);
}

/** Parses an inclusive range of seeds such as `1..300`. */
export const asSeeds: Read<Seeds> = (option, text) => {
  const [first = "", last = "", more] = text.split("..");
  const [from, to] = [whole(first, 0, SEED_MAX), whole(last, 0, SEED_MAX)];
  if (from === null || to === null || more !== undefined || to < from)
    return refuse(option, text, "not a range like 1..300");
  return { kind: "seeds", from, to };
};

/** Parses a time such as `2s`, `1500ms` or `7us` into simulated microseconds. */
export const asTime: Read<number> = (option, text) =>
  parseTime(text) ?? refuse(option, text, "not a time like 2s or 1500ms");

/** Parses a shard such as `2/3`, which means the second of three. */
const asShard: Read<Shard> = (option, text) => {
  const [at = "", of = "", more] = text.split("/");
  const count = whole(of, 1, SHARDS_MAX);
  const nth = count === null ? null : whole(at, 1, count);
  if (nth === null || count === null || more !== undefined)
    return refuse(option, text, "not a shard like 2/3");
  return { at: nth - 1, of: count };
};

export function refuse(option: string, text: string, what: string): never {
  throw new Usage(`${option} ${text} is ${what}`);
}

function whole(text: string, least: number, most: number): number | null {
  const value = Number(text);
  return /^\d{1,16}$/.test(text) && value >= least && value <= most ? value : null;
}

export const JOBS = {
  "--jobs": optional("N", asWhole(1, JOBS_MAX), "number of worker processes; does not affect results"),
};
export const MUTANT = {
  "--mutant": optional("NAME", asText, "plant the bug test/mutants/NAME.mutant in a copy of the kernel"),
};
export const MACHINES = {
  ...MUTANT,
  "--cast": optional("FILE", asText, "simulate another protocol (see docs/dev/own-protocol.md)"),
};
export const CAMPAIGN = {
  ...MACHINES,
  "--shard": optional("I/N", asShard, "run one part of the seeds: 2/3 is the second of three"),
  "--out": optional("FILE", asText, "write one result line per seed, for `merge` and `map`"),
  ...JOBS,
};

/** The optional positional argument that names a script, as an alternative to `--script`. `-` means standard input. */
export const FILE = ["[FILE]", 0, 1] as const;
export const SCRIPT = {
  "--script": optional("FILE", asText, "the script to run; the same as the FILE argument"),
};
export const ONE_RUN = {
  "--seed": optional("N", asSeed, "the seed to run; with a script, replaces the script's seed"),
  ...SCRIPT,
};

type Named = Values<typeof SCRIPT> & {
  readonly seed?: number | null;
  readonly seeds?: Seeds | null;
  readonly cast?: string | null;
};

/** Determines from the options whether to run seeds or a script. Throws `Usage` if they conflict or select nothing. */
export function whatOf({ words: [word], script, seed = null, seeds: many = null, cast = null }: Named): What {
  if (seed !== null && many !== null) throw new Usage("--seed cannot be combined with --seeds");
  const seeds: Seeds | null = seed === null ? many : { kind: "seeds", from: seed, to: seed };
  const file = script ?? word;
  if (file === undefined && seeds !== null) return seeds;
  if (file === undefined || (script !== null && word !== undefined))
    throw new Usage("give a seed or one script");
  return {
    kind: "script",
    file,
    ...(cast === null ? {} : { hasCast: true }),
    ...(seeds === null ? {} : { seeds }),
  };
}
