/** Assertions for invariants of our own code. */

/**
 * Throws if an invariant does not hold. A failure is a bug and ends the process, so external input must be parsed or
 * rejected, never asserted. Assertions stay enabled in production.
 */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new Error(`invariant broken: ${invariant}`);
}

/** Makes the compiler check that a `switch` handles every case of a union. */
export function unreachable(value: never): never {
  throw new Error(`invariant broken: a value outside its union: ${JSON.stringify(value)}`);
}
