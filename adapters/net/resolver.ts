/**
 * Sends DNS queries. A Node resolver reads the list of DNS servers only when it is created, so we create a new one
 * whenever `/etc/resolv.conf` changes, and after any query that gets no response.
 */
import { Resolver } from "node:dns/promises";
import { statSync } from "node:fs";
import { osErrorName } from "../os-error.ts";

const SERVER_MS = 2_000; // Timeout of one query to one DNS server.
const SERVER_TRIES = 2;
const SERVERS_FILE = "/etc/resolv.conf";
/** Error codes that come from a DNS server's response. Any other error means that no server was reached. */
const ANSWERS: ReadonlySet<unknown> = new Set(["ENOTFOUND", "ENODATA"]);

export type NameServers = {
  /** Runs a query and returns its records, or an empty list if it fails. */
  query<T>(question: (resolver: Resolver) => Promise<readonly T[]>): Promise<readonly T[]>;
  /** Returns a string that changes whenever the system's list of DNS servers changes. */
  version(): string;
};

/** Creates the client. `others` returns DNS servers as `IP[:PORT]`, to use instead of the system's. */
export function createNameServers(others?: () => readonly string[], file = SERVERS_FILE): NameServers {
  let resolver: Resolver | null = null;
  let made = "";

  function current(): Resolver {
    const version = versionOf(file);
    if (resolver !== null && version === made) return resolver;
    made = version;
    resolver = new Resolver({ timeout: SERVER_MS, tries: SERVER_TRIES });
    if (others !== undefined) resolver.setServers(others());
    return resolver;
  }

  return {
    async query(question) {
      let asked: Resolver | null = null;
      try {
        asked = current();
        return await question(asked);
      } catch (error) {
        if (!ANSWERS.has(osErrorName(error)) && resolver === asked) resolver = null;
        return [];
      }
    },
    version: () => versionOf(file),
  };
}

function versionOf(file: string): string {
  try {
    const { mtimeNs, size, ino } = statSync(file, { bigint: true });
    return `${mtimeNs} ${size} ${ino}`;
  } catch {
    return "";
  }
}
