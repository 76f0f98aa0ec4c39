/** Helpers for maps with a size limit. A `Map` iterates in insertion order, so its first key is the oldest. */

/** Inserts or refreshes `key` as the newest entry, then evicts the oldest entries until at most `max` remain. */
export function setNewest<Key, Value>(map: Map<Key, Value>, key: Key, value: Value, max: number): void {
  map.delete(key);
  dropOldest(map.set(key, value), max);
}

export function dropOldest<Key>(map: Map<Key, unknown>, max: number): void {
  if (map.size <= max) return;
  for (const oldest of map.keys()) {
    map.delete(oldest);
    if (map.size <= max) return;
  }
}
