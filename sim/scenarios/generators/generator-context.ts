/**
 * The context that all fault generators share: the scenario so far, and random helpers that draw from one stream.
 * Generators add faults as lines of script text.
 */
import { randomBelow, chance, type Prng, sample, shuffle } from "../../../kernel/core/base/prng.ts";
import { WordCursor } from "../script/word-parsers.ts";
import { type Line, parseVerb, type UploadVerb, type Verb, VERBS } from "../script/script.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";

/** The scenario that is being generated. `draw` returns the random stream for a named decision. */
export type ScenarioContext = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  /**
   * The only server whose data is lost or corrupted. If every copy were destroyed, there would be nothing left to
   * check.
   */
  readonly victim: string;
  /** The initial uploads, which are generated before any fault. */
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly paths: readonly string[];
  /** Start times of the initial uploads, in microseconds. */
  readonly uploadTimes: readonly number[];
  readonly levels: number;
  readonly append: boolean;
  /** True if the cluster has auto-clean enabled. */
  readonly hasAutoClean: boolean;
  /** True if the scenario must contain no faults. */
  readonly isFaultFree: boolean;
  /** Adds lines to the script at the time `at`, in microseconds. */
  readonly add: (at: number, ...lines: readonly (Verb | string)[]) => void;
  readonly randomTime: (stream: Prng) => number;
  readonly randomDuration: (stream: Prng) => number;
};

export type RandomHelpers = {
  readonly below: (bound: number) => number;
  readonly chance: (hits: number, outOf: number) => boolean;
  readonly pick: <const T>(items: readonly T[]) => T;
  readonly pickMany: <T>(items: readonly T[], count: number) => readonly T[];
  readonly shuffled: <T>(items: readonly T[]) => readonly T[];
  /** Returns a random duration in microseconds: at least `minMs` milliseconds, and less than `minMs + spreadMs`. */
  readonly ms: (minMs: number, spreadMs: number) => number;
};

/** The part of a scenario that the common faults need. The script of a template provides it too. */
export type BasicScenario = Pick<ScenarioContext, "draw" | "servers" | "uploadTimes" | "add" | RandomTimes>;
type RandomTimes = "randomTime" | "randomDuration";

/** `randomTime` and `randomDuration` return a random start time and a random duration for a fault, in microseconds. */
export type GeneratorContext<Scenario = ScenarioContext> = Omit<Scenario, RandomTimes> &
  RandomHelpers &
  Readonly<Record<RandomTimes, () => number>>;

/** The random helpers that a scenario template can use. */
export type TemplateRandom = {
  /** Returns the prefix `at TIME` of a script line, with a small random delay added to `ms`. */
  readonly at: (ms: number) => string;
  readonly below: (bound: number) => number;
  readonly pick: <T = string>(...items: readonly T[]) => T;
};

/** Generates one kind of fault in one of every `oneIn` runs, on a random `host` and at a random time `at`. */
export type FaultGenerator<Extra = object> = {
  readonly oneIn: number;
  readonly lines: (dice: GeneratorContext & Extra & { readonly host: string; readonly at: number }) => void;
};

export function defineFault<Extra>(
  oneIn: number,
  lines: FaultGenerator<Extra>["lines"],
): FaultGenerator<Extra> {
  return { oneIn, lines };
}

export function generatorFor<Scenario extends BasicScenario>(
  scenario: Scenario,
  ...identity: readonly string[]
): GeneratorContext<Scenario> {
  const stream = scenario.draw(...identity);
  return {
    ...scenario,
    ...randomHelpersOf(stream),
    randomTime: () => scenario.randomTime(stream),
    randomDuration: () => scenario.randomDuration(stream),
  };
}

export function randomHelpersOf(stream: Prng): RandomHelpers {
  return {
    below: (bound) => randomBelow(stream, bound),
    chance: (hits, outOf) => chance(stream, hits, outOf),
    pick: (items) => pickOne(stream, items),
    pickMany: (items, count) => sample(stream, items, count),
    shuffled: (items) => shuffle(stream, items),
    ms: (minMs, spreadMs) => (minMs + randomBelow(stream, spreadMs)) * MILLISECOND,
  };
}

export function pickOne<T>(stream: Prng, items: readonly T[]): T {
  return items[randomBelow(stream, items.length)] as T;
}

/** Returns a random time within two seconds after one of `times`. */
export function randomTimeNear(stream: Prng, times: readonly number[]): number {
  return pickOne(stream, times) + randomBelow(stream, 2_000) * MILLISECOND;
}

export function randomDuration(stream: Prng): number {
  return (100 + randomBelow(stream, chance(stream, 1, 2) ? 900 : 12_000)) * MILLISECOND;
}

export function linesAdder(lines: Line[]): ScenarioContext["add"] {
  return (at, ...added) => {
    for (const line of added) lines.push({ at, verb: typeof line === "string" ? parseVerbText(line) : line });
  };
}

/** Parses one verb. Throws on a syntax error, which indicates a bug in a generator. */
export function parseVerbText(text: string): Verb {
  const words = new WordCursor(text);
  const verb = parseVerb(words, VERBS);
  words.end();
  return verb;
}

export function yesNo(value: boolean): string {
  return value ? "yes" : "no";
}
