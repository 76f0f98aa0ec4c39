/** Formats a short list of server names for use in a message. */
import { listWithRest } from "../../../boundary/status/problem-codes/definition.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import { compareText } from "../../../core/base/text.ts";

type Server = Pick<PeerListEntry, "name" | "address">;

const NAMED_MAX = 4;

/** Returns the first few servers' names and a count of the rest, or null if the list is empty. */
export function formatServerList(entries: readonly Server[]): string | null {
  const { servers, count } = summariseServers(entries);
  return count === 0 ? null : listWithRest(servers, count);
}

/** Returns the first few servers' names, and the number of all. */
export function summariseServers(entries: readonly Server[]): {
  readonly servers: readonly string[];
  readonly count: number;
} {
  const servers = entries
    .toSorted((a, b) => compareText(a.address, b.address))
    .slice(0, NAMED_MAX)
    .map(({ name, address }) => (address.startsWith(name) ? address : name));
  return { servers, count: entries.length };
}
