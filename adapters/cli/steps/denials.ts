/**
 * Identifies servers of a closed cluster that are running but deny this user access.
 *
 * To a plain survey, such a server looks unreachable. It can also look as if it did not have the directory, because
 * status pages omit anything that the user may not read.
 */
import type { Surveyed } from "../../../kernel/client/survey.ts";
import { type Address, keyOf, type VPath } from "../../../kernel/ids.ts";
import { historyPagePath, isPage } from "../../../kernel/page.ts";
import {
  contradictsPinnedKey,
  type Denial,
  denialWords,
  isOfUser,
  refusalAt,
} from "../output/unreachable.ts";
import { createServerPages } from "./server-pages.ts";

/**
 * A surveyed server, annotated with the reason why access failed, if it did. Such a server counts as not having
 * responded.
 */
export type Seen = Surveyed & { readonly denial: Denial | null };

/**
 * Annotates survey results with access denials.
 *
 * @param isForbidden returns true if the server denied the survey's request for an endpoint; a survey of one path
 *   includes that path's history endpoint
 */
export async function withDenials(
  servers: readonly Surveyed[],
  path: VPath | null,
  port: number,
  isForbidden: (address: Address, page: string) => boolean,
): Promise<readonly Seen[]> {
  const seen = servers.map((server): Seen => {
    const { address, answered, relayedBy, relayedErrors } = server;
    const denied = { ...server, answered: false, silence: null };
    // If the responses were relayed, ignore direct denials, because a different machine may have answered at that
    // address.
    const isHidden = (page: string): boolean =>
      relayedErrors?.get(page) === 403 || (relayedBy === undefined && isForbidden(address, page));
    if (path !== null && isHidden(historyPagePath(path)))
      return { ...denied, isConfigured: true, denial: "may_not_read" };
    if (relayedBy !== undefined && contradictsPinnedKey(address)) {
      const { relayedBy: _, ...unrelayed } = denied;
      return { ...unrelayed, holdings: [], versions: null, denial: refusalAt(address) };
    }
    if (answered) return { ...server, denial: null };
    if (isHidden("/status/"))
      return { ...denied, isConfigured: path === null ? null : false, denial: "may_not_read" };
    const denial = relayedErrors?.get("/status/") === 401 ? "key_not_allowed" : refusalAt(address);
    return denial === null ? { ...server, denial } : { ...denied, denial };
  });
  const isOpen = ({ denial, isConfigured }: Seen): boolean =>
    denial === "key_not_allowed" && isConfigured === null;
  const witness = seen.find(
    ({ answered, isConfigured, relayedBy }) => answered && isConfigured === true && relayedBy === undefined,
  );
  if (path === null || witness === undefined || !seen.some(isOpen)) return seen;
  // Query a server that grants access to find out whether the servers that denied it are configured for the path.
  const configs = await createServerPages(port).get(witness.address, "/cluster/configs/");
  return seen.map((server) => {
    const row = isOpen(server) ? configs?.[server.machine ?? ""] : null;
    const served = isPage(row) ? row["configs"] : null;
    return Array.isArray(served) ? { ...server, isConfigured: served.includes(`/${keyOf(path)}`) } : server;
  });
}

/** Returns true if no server for the path responded and the reason is that the user's keys have no read access. */
export function mayNotRead(servers: readonly Seen[]): boolean {
  const counted = servers.filter(({ isConfigured }) => isConfigured !== false);
  if (counted.some(({ answered }) => answered)) return false;
  // If the cluster rejected all of the user's keys during the TLS handshake, that error has already been reported.
  const isAnswered = servers.some(({ answered }) => answered);
  return isAnswered
    ? counted.some(({ denial }) => isOfUser(denial))
    : servers.some(({ denial }) => denial === "may_not_read");
}

/** Groups unresponsive servers by cause. Each key is a phrase that can follow the server names in a message. */
export function byCause(silent: readonly Seen[]): ReadonlyMap<string, readonly Seen[]> {
  const causes = new Map<string, Seen[]>();
  for (const server of silent) {
    const words = server.denial === null ? "does not respond" : denialWords(server.denial);
    const same = causes.get(words) ?? [];
    same.push(server);
    causes.set(words, same);
  }
  return causes;
}
