/** Recognises the hosts that the user named, but that the cluster does not regard as members. */
import type { SurveyedServer } from "./state.ts";

/**
 * Returns the unresponsive entry points that are in no peer list. Each is either no member, or the public address of a
 * member that is already counted under its private one. Returns none unless a server reports its whole peer list.
 */
export function unlistedEntryPointsOf(servers: readonly SurveyedServer[]): ReadonlySet<SurveyedServer> {
  if (!servers.some(({ reportsSilentPeers }) => reportsSilentPeers)) return new Set();
  return new Set(
    servers.filter(({ answered, machine, silence }) => !answered && machine === null && silence === null),
  );
}
