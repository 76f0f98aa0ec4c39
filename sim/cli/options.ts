/** Kinds of values, and options that several commands have. */
import { parseTime } from "../script/parse-words.ts";
import { optional, type Read, Usage, type Values } from "./command.ts";

export type Seeds = { readonly kind: "seeds"; readonly from: number; readonly to: number };
/** A script has a seed of its own; `seeds`, where they are given, take its place: the same lines, and other luck. */
export type ScriptFile = {
  readonly kind: "script";
  readonly file: string;
  readonly seeds?: Seeds;
  readonly hasCast?: true;
};
export type What = Seeds | ScriptFile;
/** Seeds `at`, `at + of`, and so on. */
export type Shard = { readonly at: number; readonly of: number };

export const WHOLE: Shard = { at: 0, of: 1 };
/** Files or names on one command line. */
export const WORDS_MAX = 10_000;
/** Of a cluster without faults. */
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

/** `3,10,30`, in this order. */
export function asList<Value>(read: Read<Value>): Read<readonly Value[]> {
  return (option, text) => text.split(",").map((each) => read(option, each));
}

export function asOneOf<const Word extends string>(words: readonly Word[]): Read<Word> {
  return (option, text) =>
    words.find((word) => word === text) ?? refuse(option, text, `not one of ${words.join(", ")}`);
}

/** `1..300`. */
export const asSeeds: Read<Seeds> = (option, text) => {
  const [first = "", last = "", more] = text.split("..");
  const [from, to] = [whole(first, 0, SEED_MAX), whole(last, 0, SEED_MAX)];
  if (from === null || to === null || more !== undefined || to < from)
    return refuse(option, text, "not a range like 1..300");
  return { kind: "seeds", from, to };
};

/** `2s`, `1500ms`, `7us`, in virtual microseconds. */
export const asTime: Read<number> = (option, text) =>
  parseTime(text) ?? refuse(option, text, "not a time like 2s or 1500ms");

/** `2/3`: the second of three. */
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

/** A script may be the one word, or follow `--script`; `-` is standard input. */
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

/** A seed, seeds or a script, as far as the command has these options. */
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
