/** What the tables of faults share: what is known of a plan, and draws from one stream. A fault adds lines of script text. */
import { below, chance, type Prng, sample, shuffle } from "../../kernel/prng.ts";
import { Words } from "../script/parse-words.ts";
import { parseVerb, type UploadVerb, type Verb, VERBS } from "../script/script.ts";
import { MILLISECOND } from "../world/timeline.ts";

export type Plan = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  /** The one server whose copies get lost or damaged: of what all lose, nothing can be judged. */
  readonly victim: string;
  /** The first uploads, before any fault was drawn. */
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly paths: readonly string[];
  /** When they begin. */
  readonly busy: readonly number[];
  readonly levels: number;
  readonly append: boolean;
  /** Images are removed. */
  readonly cleaned: boolean;
  /** Nothing goes wrong. */
  readonly calm: boolean;
  /** Adds lines at a time, in microseconds. */
  readonly add: (at: number, ...lines: readonly (Verb | string)[]) => void;
  readonly moment: (stream: Prng) => number;
  readonly lasting: (stream: Prng) => number;
};

export type Draws = {
  readonly below: (bound: number) => number;
  readonly chance: (hits: number, outOf: number) => boolean;
  readonly one: <const T>(items: readonly T[]) => T;
  readonly some: <T>(items: readonly T[], count: number) => readonly T[];
  readonly mixed: <T>(items: readonly T[]) => readonly T[];
  /** From `least` milliseconds to less than `more` above that, in microseconds. */
  readonly ms: (least: number, more: number) => number;
};

export type Dice = Omit<Plan, "moment" | "lasting"> &
  Draws & {
    /** When a fault comes, and how long it lasts, in microseconds. */
    readonly moment: () => number;
    readonly lasting: () => number;
  };

/** What a story may draw. */
export type Draw = {
  /** Some time from here on, as the time of a line. */
  readonly at: (ms: number) => string;
  readonly below: (bound: number) => number;
  readonly one: (...words: readonly string[]) => string;
};

/** An entry of a table: one in `each` runs has the fault. `host` and `at` are drawn for it. */
export type Fault<More = object> = {
  readonly each: number;
  readonly lines: (dice: Dice & More & { readonly host: string; readonly at: number }) => void;
};

export function fault<More>(each: number, lines: Fault<More>["lines"]): Fault<More> {
  return { each, lines };
}

export function diceOf(plan: Plan, ...identity: readonly string[]): Dice {
  const stream = plan.draw(...identity);
  return {
    ...plan,
    ...drawsOf(stream),
    moment: () => plan.moment(stream),
    lasting: () => plan.lasting(stream),
  };
}

export function drawsOf(stream: Prng): Draws {
  return {
    below: (bound) => below(stream, bound),
    chance: (hits, outOf) => chance(stream, hits, outOf),
    one: (items) => one(stream, items),
    some: (items, count) => sample(stream, items, count),
    mixed: (items) => shuffle(stream, items),
    ms: (least, more) => (least + below(stream, more)) * MILLISECOND,
  };
}

export function one<T>(stream: Prng, items: readonly T[]): T {
  return items[below(stream, items.length)] as T;
}

/** Throws if the text is wrong: that is a mistake in a table. */
export function verbOf(text: string): Verb {
  const words = new Words(text);
  const verb = parseVerb(words, VERBS);
  words.end();
  return verb;
}

export function yesNo(is: boolean): string {
  return is ? "yes" : "no";
}
