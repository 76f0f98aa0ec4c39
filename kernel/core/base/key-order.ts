/**
 * Collections whose behaviour cannot depend on the order in which their entries were inserted. A map is either kept
 * sorted by key, or has a type that offers no iteration.
 */
import { compareText } from "./text.ts";

/** A map that cannot be iterated. */
export type LookupMap<Key, Value> = Pick<Map<Key, Value>, "size" | "has" | "get" | "delete"> & {
  set(key: Key, value: Value): void;
};

/** A set that cannot be iterated. */
export type LookupSet<Key> = Pick<Set<Key>, "size" | "has" | "delete"> & { add(key: Key): void };

/** Sets an entry and keeps the map sorted by key. A new key rebuilds the map, so this suits only small ones. */
export function setSorted<Key extends string, Value>(map: Map<Key, Value>, key: Key, value: Value): void {
  const isNew = !map.has(key);
  map.set(key, value);
  if (!isNew) return;
  const entries = [...map].toSorted(([a], [b]) => compareText(a, b));
  map.clear();
  for (const entry of entries) map.set(...entry);
}
