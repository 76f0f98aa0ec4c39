/** Formats a short list of server names for use in a message. */
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import { compareText } from "../../../core/base/text.ts";

const NAMED_MAX = 4;

/** Returns the first few servers' names and a count of the rest, or null if the list is empty. */
export function formatServerList(entries: readonly Pick<PeerListEntry, "name" | "address">[]): string | null {
  if (entries.length === 0) return null;
  const names = entries
    .toSorted((a, b) => compareText(a.address, b.address))
    .slice(0, NAMED_MAX)
    .map(({ name, address }) => (address.startsWith(name) ? address : name));
  return names.join(", ") + (entries.length > NAMED_MAX ? ` and ${entries.length - NAMED_MAX} more` : "");
}
