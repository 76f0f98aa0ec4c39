/** Assertions for interop rows. */

/**
 * Thrown when a server, client or disk does not match a row's expectation. Any other exception is a bug in the suite.
 */
export class RowFailure extends Error {}

export function failRow(description: string): never {
  throw new RowFailure(description);
}

/** Fails the row, showing both values, unless they are equal as JSON. */
export function expectSameJson(description: string, found: unknown, expected: unknown): void {
  const [left, right] = [JSON.stringify(found), JSON.stringify(expected)];
  if (left !== right) failRow(`${description}: expected ${right}, found ${left}`);
}

export function expectTrue(description: string, found: boolean): void {
  if (!found) failRow(description);
}
