/** Helpers for the invariants' tables. A key that concerns one host starts with the host's name and a space. */

/** Returns the key for a path on a server, or for one image at that path. */
export function locationKey(host: string, path: string, image?: string): string {
  return image === undefined ? `${host} ${path}` : `${host} ${path} ${image}`;
}

export function getOrCreate<Key, Value>(
  map: { get(key: Key): Value | undefined; set(key: Key, value: NoInfer<Value>): unknown },
  key: Key,
  create: () => NoInfer<Value>,
): Value {
  let value = map.get(key);
  if (value === undefined) map.set(key, (value = create()));
  return value;
}

/** Deletes all entries of a host. */
export function deleteHost(host: string, ...tables: readonly (Map<string, unknown> | Set<string>)[]): void {
  for (const table of tables)
    for (const key of table.keys()) if (key.startsWith(`${host} `)) table.delete(key);
}

/** Named conditions on a state. */
export type Laws<State> = Readonly<Record<string, (state: State) => boolean>>;

export function findBrokenLaw<State>(laws: Laws<State>, state: State): string | undefined {
  return Object.keys(laws).find((name) => laws[name]?.(state) === false);
}
