/** Queries over iterables, for stating invariants without building arrays. */

export function all<Item>(items: Iterable<Item>, holds: (item: Item) => boolean): boolean {
  for (const item of items) if (!holds(item)) return false;
  return true;
}

/** Adds up a number for each item. A boolean counts as 0 or 1. */
export function sum<Item>(items: Iterable<Item>, of: (item: Item) => number | boolean): number {
  let total = 0;
  for (const item of items) total += Number(of(item));
  return total;
}

/** Returns true if the keys of the items increase strictly. */
export function isAscending<Item>(items: Iterable<Item>, keyOf: (item: Item) => string | number): boolean {
  let previous: string | number | null = null;
  for (const item of items) {
    const key = keyOf(item);
    if (previous !== null && previous >= key) return false;
    previous = key;
  }
  return true;
}

/** Returns true if `counts` has the number of occurrences of each key, and no other entry. */
export function matchesCounts<Key>(counts: ReadonlyMap<Key, number>, keys: Iterable<Key>): boolean {
  const actual = new Map<Key, number>();
  for (const key of keys) actual.set(key, (actual.get(key) ?? 0) + 1);
  return counts.size === actual.size && all(counts, ([key, count]) => count === actual.get(key));
}
