/**
 * Works out how many distinct servers are behind a host name that resolves to several addresses.
 *
 * A name with one IPv4 and one IPv6 address is one dual-stack server. A name with several addresses of the same family
 * is several servers.
 */

/** An address, the host name that resolved to it, and the server seen there. */
export type NamedAddress = {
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
export function unseenServers<Each extends NamedAddress>(all: readonly Each[]): ReadonlySet<Each> {
  const names = new Map<string, Each[]>();
  for (const { name, server } of all) if (server === null) names.set(name, []);
  if (names.size === 0) return new Set();
  for (const each of all) names.get(each.name)?.push(each);
  return new Set([...names.values()].flatMap(unseenForName));
}

function unseenForName<Each extends NamedAddress>(all: readonly Each[]): readonly Each[] {
  const ipv6 = all.filter(isIpv6);
  const ipv4 = all.filter((each) => !isIpv6(each));
  const [largerFamily, smallerFamily] = ipv4.length >= ipv6.length ? [ipv4, ipv6] : [ipv6, ipv4];
  const seen = new Set(largerFamily.map(({ server }) => server));
  // A server may have both an IPv4 and an IPv6 address. If it was seen only in the family with fewer addresses, assume
  // that it also owns one of the other family's addresses at which no server was seen.
  const seenOnlyInOther = new Set(smallerFamily.flatMap(({ server }) => (seen.has(server) ? [] : [server])));
  seenOnlyInOther.delete(null);
  return largerFamily.filter(({ server }) => server === null).slice(seenOnlyInOther.size);
}

function isIpv6({ address }: NamedAddress): boolean {
  return address.startsWith("[");
}
