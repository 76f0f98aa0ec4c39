/** Maps with a bound. A `Map` keeps the order of insertion, so its first key is the oldest. */

/** The entry becomes the newest, also where the map had the key. */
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
