/**
 * Sends DNS queries. A Node resolver reads the list of DNS servers only when it is created, so we create a new one
 * whenever `/etc/resolv.conf` changes, and after any query that gets no response.
 */
import { Resolver } from "node:dns/promises";
import { statSync } from "node:fs";
import { osErrorName, tryOr } from "../../process/io/os-error.ts";

const QUERY_TIMEOUT_MS = 2_000; // Timeout of one query to one DNS server.
const SERVER_TRIES = 2;
const SERVERS_FILE = "/etc/resolv.conf";
/** Error codes that come from a DNS server's response. Any other error means that no server was reached. */
const NEGATIVE_RESPONSES: ReadonlySet<unknown> = new Set(["ENOTFOUND", "ENODATA"]);

export type DnsClient = {
  /** Runs a query and returns its records, or an empty list if it fails. */
  query<T>(query: (resolver: Resolver) => Promise<readonly T[]>): Promise<readonly T[]>;
  /** Returns a string that changes whenever the system's list of DNS servers changes. */
  version(): string;
};

/** Creates the client. `overrideServers` returns DNS servers as `IP[:PORT]`, to use instead of the system's. */
export function createDnsClient(overrideServers?: () => readonly string[], file = SERVERS_FILE): DnsClient {
  let resolver: Resolver | null = null;
  let resolverVersion = "";

  function current(): Resolver {
    const version = versionOf(file);
    if (resolver !== null && version === resolverVersion) return resolver;
    resolverVersion = version;
    resolver = new Resolver({ timeout: QUERY_TIMEOUT_MS, tries: SERVER_TRIES });
    if (overrideServers !== undefined) resolver.setServers(overrideServers());
    return resolver;
  }

  return {
    async query(query) {
      let usedResolver: Resolver | null = null;
      try {
        usedResolver = current();
        return await query(usedResolver);
      } catch (error) {
        if (!NEGATIVE_RESPONSES.has(osErrorName(error)) && resolver === usedResolver) resolver = null;
        return [];
      }
    },
    version: () => versionOf(file),
  };
}

function versionOf(file: string): string {
  const stats = tryOr(null, () => statSync(file, { bigint: true }));
  return stats === null ? "" : `${stats.mtimeNs} ${stats.size} ${stats.ino}`;
}
