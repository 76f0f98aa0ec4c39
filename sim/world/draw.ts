/**
 * Independent random streams, keyed by an identity (such as a kind of event and a host) and an occurrence number.
 *
 * Removing one event from a run therefore does not change the random values of unrelated events.
 */
import { type Key, keyOf, type Prng, streamOf } from "../../kernel/prng.ts";

export type Draws = {
  /** Returns the random stream for the next occurrence of this identity. */
  next(...identity: readonly string[]): Prng;
  /**
   * Returns a handle for an identity that is used often. It yields the same streams as `next`, and shares its counter.
   */
  source(...identity: readonly string[]): Source;
  /**
   * Returns a compact table of streams for identities that differ only in their last part. No other code may use these
   * identities.
   */
  row(...identity: readonly string[]): Row;
};

export type Source = { next(): Prng };

/** A family of random streams with compactly stored counters, because a thousand hosts form a million pairs. */
export type Row = {
  /**
   * Returns the next stream for `last`. `number` is its zero-based index, which must always be the same for the same
   * `last`.
   */
  next(number: number, last: string): Prng;
};

/** Counts the occurrences of one identity, so that `Draws.next` and `Draws.source` share a counter. */
class Counted implements Source {
  readonly #key: Key;
  #count = 0;

  constructor(key: Key) {
    this.#key = key;
  }

  next(): Prng {
    this.#count += 1;
    return streamOf(this.#key, String(this.#count));
  }
}

const WORDS = 5; // four words of key and one occurrence counter
const FIRST_NUMBERS = 16;

class Counts implements Row {
  readonly #begin: Key;
  readonly #identity: string;
  #words = new Int32Array(FIRST_NUMBERS * WORDS);

  constructor(begin: Key, identity: string) {
    this.#begin = begin;
    this.#identity = identity;
  }

  next(number: number, last: string): Prng {
    const at = number * WORDS;
    if (at >= this.#words.length) {
      const more = new Int32Array(Math.max(at + WORDS, 2 * this.#words.length));
      more.set(this.#words);
      this.#words = more;
    }
    const words = this.#words;
    const count = (words[at + 4] as number) + 1;
    if (count === 1) {
      const { a, b, c, d } = streamOf(this.#begin, `${this.#identity}\n${last}`);
      words[at] = a;
      words[at + 1] = b;
      words[at + 2] = c;
      words[at + 3] = d;
    }
    words[at + 4] = count;
    const key = {
      a: words[at] as number,
      b: words[at + 1] as number,
      c: words[at + 2] as number,
      d: words[at + 3] as number,
    };
    return streamOf(key, String(count));
  }
}

export function createDraws(seed: string): Draws {
  const sources = new Map<string, Counted>();
  const begin = keyOf(seed);

  function source(name: string): Counted {
    const known = sources.get(name);
    if (known !== undefined) return known;
    const made = new Counted(streamOf(begin, name));
    sources.set(name, made);
    return made;
  }

  return {
    next: (...identity) => source(identity.join("\n")).next(),
    source: (...identity) => source(identity.join("\n")),
    row: (...identity) => new Counts(begin, identity.join("\n")),
  };
}
