/**
 * Finds the members of a cluster that a survey has no result for, because it has no address at which to contact them.
 *
 * The name of a stopped container does not resolve, so a server that starts afterwards knows that peer only as a line
 * in `peers.txt`. A client that counts servers must still include it, or it could mistake a minority for a majority.
 */
import { namesOfKind } from "../../boundary/status/problem-catalog.ts";
import type { ServerStatus } from "../../boundary/status/server-status.ts";
import type { SurveyState } from "./state.ts";

/**
 * Returns the `peers.txt` entries that none of the surveyed addresses accounts for. Returns null if no server reported
 * its whole peer list, in which case the size of the cluster is unknown.
 */
export function unaddressedPeers({ servers, sightings, silent }: SurveyState): readonly string[] | null {
  const targets = [...servers.values()];
  const lists = targets.flatMap(({ phase, page, peers }) => {
    // A peer that moves from `/status/` to `/peers/` between the two requests may be absent from both.
    if (phase !== "done" || page === null || peers.size + page.copies.length < (page.knownPeers ?? 0))
      return [];
    const names = unresolvedNamesOf(page);
    return names === null ? [] : [names];
  });
  if (lists.length === 0) return null;
  const surveyed = new Set(targets.flatMap(({ names }) => [...names]));
  const listed = [...sightings, ...silent];
  const accounted = new Set([
    ...listed.flatMap(([address, { name }]) => (surveyed.has(address) ? [name] : [])),
    ...targets.flatMap(({ page }) => page?.hostname ?? []),
  ]);
  // The survey skips loopback addresses that a remote server lists.
  const skipped = [...silent].flatMap(([address, { name }]) => (surveyed.has(address) ? [] : [name]));
  return [...new Set([...lists.flat(), ...skipped])].filter((name) => !accounted.has(name));
}

/** Returns the names that a server has not resolved, or null if there are some but we cannot tell which. */
function unresolvedNamesOf({ isListResolved, unresolved, problems }: ServerStatus): readonly string[] | null {
  if (isListResolved !== false) return [];
  // Older releases report such a name only as a problem, and only after some seconds.
  const names = unresolved ?? namesOfKind(problems, "peer ADDRESS");
  return names.length === 0 ? null : names;
}
