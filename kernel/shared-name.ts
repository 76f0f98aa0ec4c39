/**
 * Works out how many distinct servers are behind a host name that resolves to several addresses.
 *
 * A name with one IPv4 and one IPv6 address is one dual-stack server. A name with several addresses of the same family
 * is several servers.
 */

/** An address, the host name that resolved to it, and the server seen there. */
export type Named = {
  /** The address as `HOST:PORT`, with IPv6 addresses in brackets. */
  readonly address: string;
  /** The host name as the operator wrote it. */
  readonly name: string;
  /** A unique identifier of the server at this address, or null if no server has been seen there. */
  readonly server: string | null;
};

/**
 * Returns one address for each server that has never been seen. Omits addresses that probably belong to a server that
 * was seen at another address of the same name.
 *
 * @param all  the addresses, in order of preference
 */
export function unmetServers<Each extends Named>(all: readonly Each[]): ReadonlySet<Each> {
  const names = new Map<string, Each[]>();
  for (const { name, server } of all) if (server === null) names.set(name, []);
  if (names.size === 0) return new Set();
  for (const each of all) names.get(each.name)?.push(each);
  return new Set([...names.values()].flatMap(unmetOf));
}

function unmetOf<Each extends Named>(all: readonly Each[]): readonly Each[] {
  const ofVersion6 = all.filter(isVersion6);
  const ofVersion4 = all.filter((each) => !isVersion6(each));
  const [some, others] =
    ofVersion4.length >= ofVersion6.length ? [ofVersion4, ofVersion6] : [ofVersion6, ofVersion4];
  const met = new Set(some.map(({ server }) => server));
  // A server seen only in the other address family accounts for one of the unseen addresses in this family.
  const elsewhere = new Set(others.flatMap(({ server }) => (met.has(server) ? [] : [server])));
  elsewhere.delete(null);
  return some.filter(({ server }) => server === null).slice(elsewhere.size);
}

function isVersion6({ address }: Named): boolean {
  return address.startsWith("[");
}
