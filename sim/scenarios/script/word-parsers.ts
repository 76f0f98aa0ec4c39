/** Splits a script line into words, and defines parsers for single words such as numbers, times, hosts and paths. */
import type { Probability } from "../../world/network/network.ts";
import { printTime } from "./print-time.ts";
import { choice, sequence, type Syntax, terminal, type Terminal } from "./syntax.ts";

/** A syntax error in a script line. */
export class ScriptSyntaxError extends Error {}

/** A cursor over the words of one line. Positional words are consumed in order, and `name=value` options by name. */
export class WordCursor {
  private readonly words: string[];
  private readonly options = new Map<string, string>();

  constructor(line: string) {
    this.words = line.split(/\s+/).filter((word) => word !== "");
  }

  done(): boolean {
    return this.words.length === 0;
  }

  take(description: string): string {
    return this.words.shift() ?? failSyntax(`${description} is missing`);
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

  isNext(pattern: RegExp): boolean {
    return pattern.test(this.words[0] ?? "");
  }

  /** Consumes and returns the next word if it matches the pattern. */
  takeIf(pattern: RegExp): string | undefined {
    return this.isNext(pattern) ? this.words.shift() : undefined;
  }

  rest(): string[] {
    return this.words.splice(0);
  }

  end(): void {
    const [leftover] = this.words;
    if (leftover !== undefined) failSyntax(`unexpected ${leftover}`);
  }
}

export function failSyntax(description: string): never {
  throw new ScriptSyntaxError(description);
}

/** The parser, printer, syntax and help text for one type of word. */
export type WordType<T> = {
  readonly usage: string;
  readonly syntax: Syntax;
  readonly parse: (word: string) => T;
  readonly print: (value: T) => string;
};

export function matchingWord(name: Terminal, pattern: RegExp, description: string): WordType<string> {
  return {
    usage: name.toUpperCase(),
    syntax: terminal(name),
    parse: (word) => (pattern.test(word) ? word : failSyntax(`${word} is not a ${description}`)),
    print: String,
  };
}

export function integerWord(lowest: number, highest: number): WordType<number> {
  const parse = (word: string): number => {
    const value = Number(word);
    if (!/^-?\d+$/.test(word) || value < lowest || value > highest)
      failSyntax(`${word} is not a whole number from ${lowest} to ${highest}`);
    return value === 0 ? 0 : value; // Normalise -0 to 0.
  };
  return { usage: "N", syntax: { kind: "integer", min: lowest, max: highest }, parse, print: String };
}

export function oneOf<const T extends string>(choices: readonly T[], usage = choices.join("|")): WordType<T> {
  const parse = (word: string): T =>
    choices.find((each) => each === word) ?? failSyntax(`${word} is not one of ${choices.join(", ")}`);
  return { usage, syntax: choice(...choices), parse, print: String };
}

/** Defines a boolean that is written as one of two words. */
export function booleanWord(on: string, off: string): WordType<boolean> {
  const base = oneOf([on, off]);
  return { ...base, parse: (word) => base.parse(word) === on, print: (is) => (is ? on : off) };
}

export function listOf<T>(base: WordType<T>, separator = ","): WordType<readonly T[]> {
  return {
    usage: `${base.usage}${separator}...`,
    syntax: { kind: "list", item: base.syntax, separator },
    parse: (word) =>
      word
        .split(separator)
        .filter((each) => each !== "")
        .map(base.parse),
    print: (values) => values.map(base.print).join(separator),
  };
}

/**
 * Returns a word parser that accepts everything that `base` does, plus the keyword `text`, which it parses as `value`.
 */
export function orKeyword<T, const Value>(
  base: WordType<T>,
  text: string,
  value: Value,
): WordType<T | Value> {
  return {
    usage: `${base.usage}|${text}`,
    syntax: choice(base.syntax, text),
    parse: (word) => (word === text ? value : base.parse(word)),
    print: (actual) => (actual === value ? text : base.print(actual as T)),
  };
}

/** Returns a list parser that also accepts the keyword `text`, which it parses as the empty list. */
export function orEmpty<T>(base: WordType<readonly T[]>, text: string): WordType<readonly T[]> {
  return {
    ...orKeyword(base, text, []),
    print: (values) => (values.length === 0 ? text : base.print(values)),
  };
}

/** Adds validation to a word parser. `validate` returns an error message, or null if the parsed value is valid. */
export function restrictedWord<T>(
  base: WordType<T>,
  validate: (value: T, word: string) => string | null,
): WordType<T> {
  const parse = (word: string): T => {
    const value = base.parse(word);
    const reason = validate(value, word);
    return reason === null ? value : failSyntax(reason);
  };
  return { ...base, parse };
}

export const YES_NO = booleanWord("yes", "no");
export const HOST = matchingWord("host", /^[a-z][a-z0-9]*$/, "host like n1");
export const HOSTS = listOf(HOST);
export const HOST_PATTERN: WordType<string> = orKeyword(HOST, "*", "*");
export const PATH = matchingWord("path", /^(\/[\wäöü.-]+)+$/, "path like /site/current");

/** A time such as `5ms` or `2s`, parsed into microseconds. */
export const TIME: WordType<number> = {
  usage: "TIME",
  syntax: terminal("time"),
  parse: (word) => parseTime(word) ?? failSyntax(`${word} is not a time like 5ms or 2s`),
  print: printTime,
};

export const SIGNED_TIME: WordType<number> = {
  usage: "±TIME",
  syntax: terminal("offset"),
  parse(word) {
    const micros = TIME.parse(word.replace(/^[+-]/, ""));
    return word.startsWith("-") && micros !== 0 ? -micros : micros;
  },
  print: (micros) => `${micros < 0 ? "-" : "+"}${printTime(Math.abs(micros))}`,
};

export const FRACTION: WordType<Probability> = {
  usage: "N/N",
  syntax: terminal("fraction"),
  parse(word) {
    const [hits = "", outOf = "", extra] = word.split("/");
    if (extra !== undefined) failSyntax(`${word} is not a fraction like 1/100`);
    const denominator = integerWord(1, 1e9).parse(outOf);
    return { hits: integerWord(0, denominator).parse(hits), outOf: denominator };
  },
  print: ({ hits, outOf }) => `${hits}/${outOf}`,
};

export const TIME_RANGE: WordType<{ readonly min: number; readonly max: number }> = {
  usage: "TIME..TIME",
  syntax: sequence(TIME.syntax, "..", TIME.syntax),
  parse(word) {
    const [lowest = "", highest = "", extra] = word.split("..");
    if (extra !== undefined) failSyntax(`${word} is not a range like 5ms..40ms`);
    const [min, max] = [TIME.parse(lowest), TIME.parse(highest)];
    return max >= min ? { min, max } : failSyntax(`${word} ends before it begins`);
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
