/** Splits a script line into words, and defines parsers for single words such as numbers, times, hosts and paths. */
import type { Share } from "../network/network.ts";
import { printTime } from "./print-time.ts";

/** A syntax error in a script line. */
export class Trouble extends Error {}

/** A cursor over the words of one line. Positional words are consumed in order, and `name=value` options by name. */
export class Words {
  private readonly words: string[];
  private readonly options = new Map<string, string>();

  constructor(line: string) {
    this.words = line.split(/\s+/).filter((word) => word !== "");
  }

  done(): boolean {
    return this.words.length === 0;
  }

  take(what: string): string {
    return this.words.shift() ?? fail(`${what} is missing`);
  }

  /** Extracts the named options from the line, so that only the other words remain to be consumed in order. */
  extractOptions(names: readonly string[]): void {
    for (const name of names) {
      const at = this.words.findIndex((word) => word.startsWith(`${name}=`));
      const [found] = at < 0 || this.options.has(name) ? [] : this.words.splice(at, 1);
      if (found !== undefined) this.options.set(name, found.slice(name.length + 1));
    }
  }

  /** Returns the value of an option that `extractOptions` has extracted. */
  option(name: string): string | undefined {
    return this.options.get(name);
  }

  isNext(shape: RegExp): boolean {
    return shape.test(this.words[0] ?? "");
  }

  /** Consumes and returns the next word if it matches the pattern. */
  takeIf(shape: RegExp): string | undefined {
    return this.isNext(shape) ? this.words.shift() : undefined;
  }

  rest(): string[] {
    return this.words.splice(0);
  }

  end(): void {
    const [left] = this.words;
    if (left !== undefined) fail(`unexpected ${left}`);
  }
}

export function fail(what: string): never {
  throw new Trouble(what);
}

/** The parser, printer and help text for one type of word. */
export type Word<T> = {
  readonly usage: string;
  readonly parse: (word: string) => T;
  readonly print: (value: T) => string;
};

export function shaped(shown: string, shape: RegExp, what: string): Word<string> {
  return {
    usage: shown,
    parse: (word) => (shape.test(word) ? word : fail(`${word} is not a ${what}`)),
    print: String,
  };
}

export function whole(least: number, most: number): Word<number> {
  const parse = (word: string): number => {
    const value = Number(word);
    if (!/^-?\d+$/.test(word) || value < least || value > most)
      fail(`${word} is not a whole number from ${least} to ${most}`);
    return value === 0 ? 0 : value; // Normalise -0 to 0.
  };
  return { usage: "N", parse, print: String };
}

export function oneOf<const T extends string>(known: readonly T[], shown = known.join("|")): Word<T> {
  const parse = (word: string): T =>
    known.find((each) => each === word) ?? fail(`${word} is not one of ${known.join(", ")}`);
  return { usage: shown, parse, print: String };
}

/** Defines a boolean that is written as one of two words. */
export function either(on: string, off: string): Word<boolean> {
  const { usage: shown, parse } = oneOf([on, off]);
  return { usage: shown, parse: (word) => parse(word) === on, print: (is) => (is ? on : off) };
}

export function listOf<T>(of: Word<T>, between = ","): Word<readonly T[]> {
  return {
    usage: `${of.usage}${between}...`,
    parse: (word) =>
      word
        .split(between)
        .filter((each) => each !== "")
        .map(of.parse),
    print: (values) => values.map(of.print).join(between),
  };
}

/** Extends a word type with the keyword `text`, which stands for `value`. */
export function or<T, const Value>(of: Word<T>, text: string, value: Value): Word<T | Value> {
  return {
    usage: `${of.usage}|${text}`,
    parse: (word) => (word === text ? value : of.parse(word)),
    print: (given) => (given === value ? text : of.print(given as T)),
  };
}

/** Extends a list type with the keyword `text`, which stands for the empty list. */
export function orEmpty<T>(of: Word<readonly T[]>, text: string): Word<readonly T[]> {
  return { ...or(of, text, []), print: (values) => (values.length === 0 ? text : of.print(values)) };
}

/** Restricts a word type. `wrong` returns an error message, or null if the value is valid. */
export function narrowed<T>(of: Word<T>, wrong: (value: T, word: string) => string | null): Word<T> {
  const parse = (word: string): T => {
    const value = of.parse(word);
    const reason = wrong(value, word);
    return reason === null ? value : fail(reason);
  };
  return { ...of, parse };
}

export const YES_NO = either("yes", "no");
export const HOST = shaped("HOST", /^[a-z][a-z0-9]*$/, "host like n1");
export const HOSTS = listOf(HOST);
export const PATTERN: Word<string> = or(HOST, "*", "*");
export const PATH = shaped("PATH", /^(\/[\wäöü.-]+)+$/, "path like /site/current");

/** A time such as `5ms` or `2s`, parsed into microseconds. */
export const TIME: Word<number> = {
  usage: "TIME",
  parse: (word) => parseTime(word) ?? fail(`${word} is not a time like 5ms or 2s`),
  print: printTime,
};

export const SIGNED: Word<number> = {
  usage: "±TIME",
  parse(word) {
    const micros = TIME.parse(word.replace(/^[+-]/, ""));
    return word.startsWith("-") && micros !== 0 ? -micros : micros;
  },
  print: (micros) => `${micros < 0 ? "-" : "+"}${printTime(Math.abs(micros))}`,
};

export const SHARE: Word<Share> = {
  usage: "N/N",
  parse(word) {
    const [hits = "", outOf = "", more] = word.split("/");
    if (more !== undefined) fail(`${word} is not a fraction like 1/100`);
    const bound = whole(1, 1e9).parse(outOf);
    return { hits: whole(0, bound).parse(hits), outOf: bound };
  },
  print: ({ hits, outOf }) => `${hits}/${outOf}`,
};

export const RANGE: Word<{ readonly min: number; readonly max: number }> = {
  usage: "TIME..TIME",
  parse(word) {
    const [least = "", most = "", more] = word.split("..");
    if (more !== undefined) fail(`${word} is not a range like 5ms..40ms`);
    const [min, max] = [TIME.parse(least), TIME.parse(most)];
    return max >= min ? { min, max } : fail(`${word} ends before it begins`);
  },
  print: ({ min, max }) => `${printTime(min)}..${printTime(max)}`,
};

const UNITS: ReadonlyMap<string, number> = new Map([
  ["us", 1],
  ["ms", 1_000],
  ["s", 1_000_000],
]);

/** Parses a time such as `5ms` or `2s` into microseconds. Returns null if the word is not a time. */
export function parseTime(word: string): number | null {
  const [, digits = "", unit = ""] = /^(\d{1,12})(us|ms|s)$/.exec(word) ?? [];
  const micros = Number(digits) * (UNITS.get(unit) ?? 1);
  return digits !== "" && Number.isSafeInteger(micros) ? micros : null;
}
