/** Assertions for interop rows. */

/**
 * Thrown when a server, client or disk does not match a row's expectation. Any other exception is a bug in the suite.
 */
export class Wrong extends Error {}

export function wrong(what: string): never {
  throw new Wrong(what);
}

/** Fails the row, showing both values, unless they are equal as JSON. */
export function same(what: string, found: unknown, expected: unknown): void {
  const [left, right] = [JSON.stringify(found), JSON.stringify(expected)];
  if (left !== right) wrong(`${what}: expected ${right}, found ${left}`);
}

export function holds(what: string, found: boolean): void {
  if (!found) wrong(what);
}
