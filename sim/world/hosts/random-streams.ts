/**
 * Independent random streams, keyed by an identity (such as a kind of event and a host) and an occurrence number.
 *
 * Removing one event from a run therefore does not change the random values of unrelated events.
 */
import { type PrngKey, prngKeyOf, type Prng, derivePrng } from "../../../kernel/core/base/prng.ts";
import { getOrCreate } from "../../invariants/tables.ts";

export type RandomStreams = {
  /** Returns the random stream for the next occurrence of this identity. */
  next(...identity: readonly string[]): Prng;
  /**
   * Returns a handle for an identity that is used often. It yields the same streams as `next`, and shares its counter.
   */
  source(...identity: readonly string[]): StreamSource;
  /**
   * Returns a compact table of streams for identities that differ only in their last part. No other code may use these
   * identities.
   */
  row(...identity: readonly string[]): StreamTable;
};

export type StreamSource = { next(): Prng };

/** A family of random streams with compactly stored counters, because a thousand hosts form a million pairs. */
export type StreamTable = {
  /**
   * Returns the next stream for `last`. `number` is its zero-based index, which must always be the same for the same
   * `last`.
   */
  next(number: number, last: string): Prng;
};

/** Counts the occurrences of one identity, so that `RandomStreams.next` and `RandomStreams.source` share a counter. */
class CountingSource implements StreamSource {
  readonly #key: PrngKey;
  #count = 0;

  constructor(key: PrngKey) {
    this.#key = key;
  }

  next(): Prng {
    this.#count += 1;
    return derivePrng(this.#key, String(this.#count));
  }
}

const WORDS_PER_ENTRY = 5; // four words of key and one occurrence counter
const INITIAL_ENTRIES = 16;

class CountingTable implements StreamTable {
  readonly #begin: PrngKey;
  readonly #identity: string;
  #words = new Int32Array(INITIAL_ENTRIES * WORDS_PER_ENTRY);

  constructor(rootKey: PrngKey, identity: string) {
    this.#begin = rootKey;
    this.#identity = identity;
  }

  next(number: number, last: string): Prng {
    const at = number * WORDS_PER_ENTRY;
    if (at >= this.#words.length) {
      const grown = new Int32Array(Math.max(at + WORDS_PER_ENTRY, 2 * this.#words.length));
      grown.set(this.#words);
      this.#words = grown;
    }
    const words = this.#words;
    const count = (words[at + 4] as number) + 1;
    if (count === 1) {
      const { a, b, c, d } = derivePrng(this.#begin, `${this.#identity}\n${last}`);
      words.set([a, b, c, d], at);
    }
    words[at + 4] = count;
    const key = {
      a: words[at] as number,
      b: words[at + 1] as number,
      c: words[at + 2] as number,
      d: words[at + 3] as number,
    };
    return derivePrng(key, String(count));
  }
}

export function createRandomStreams(seed: string): RandomStreams {
  const sources = new Map<string, CountingSource>();
  const rootKey = prngKeyOf(seed);

  const source = (...identity: readonly string[]): StreamSource => {
    const name = identity.join("\n");
    return getOrCreate(sources, name, () => new CountingSource(derivePrng(rootKey, name)));
  };

  return {
    next: (...identity) => source(...identity).next(),
    source,
    row: (...identity) => new CountingTable(rootKey, identity.join("\n")),
  };
}
