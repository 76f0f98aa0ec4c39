/** A few servers by name, for a sentence. */
import type { ListedAddress } from "../gossip/view.ts";
import { compareText } from "../text.ts";

const NAMED_MAX = 4;

/** Null of no server. */
export function namesOf(places: readonly ListedAddress[]): string | null {
  if (places.length === 0) return null;
  const names = places
    .toSorted((a, b) => compareText(a.address, b.address))
    .slice(0, NAMED_MAX)
    .map(({ name, address }) => (address.startsWith(name) ? address : name));
  return names.join(", ") + (places.length > NAMED_MAX ? ` and ${places.length - NAMED_MAX} more` : "");
}
