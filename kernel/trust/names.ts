/** Formats a short list of server names for use in a message. */
import type { ListedAddress } from "../gossip/view.ts";
import { compareText } from "../text.ts";

const NAMED_MAX = 4;

/** Returns the first few servers' names and a count of the rest, or null if the list is empty. */
export function namesOf(places: readonly ListedAddress[]): string | null {
  if (places.length === 0) return null;
  const names = places
    .toSorted((a, b) => compareText(a.address, b.address))
    .slice(0, NAMED_MAX)
    .map(({ name, address }) => (address.startsWith(name) ? address : name));
  return names.join(", ") + (places.length > NAMED_MAX ? ` and ${places.length - NAMED_MAX} more` : "");
}
