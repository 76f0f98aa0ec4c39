/** Seeded random numbers for the fuzzer, so that a run can be reproduced from its seed. */

/**
 * The fuzzer's random number generator (mulberry32). It is fast, has 32 bits of state, and gives the same sequence on
 * every machine.
 */
export type FuzzRandom = {
  /** Returns an integer in the range [0, `limit`). `limit` must be at least 1. */
  readonly below: (limit: number) => number;
  /** Returns true with a probability of 1 in `n`. */
  readonly oneIn: (n: number) => boolean;
  readonly pick: <T>(list: readonly T[]) => T;
};

export function createFuzzRandom(seed: number): FuzzRandom {
  let state = seed >>> 0;
  const nextBelow = (limit: number): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000) * limit);
  };
  return {
    below: nextBelow,
    oneIn: (n) => nextBelow(n) === 0,
    pick(list) {
      const found = list[nextBelow(list.length)];
      if (found === undefined) throw new Error("picked from an empty list");
      return found;
    },
  };
}
