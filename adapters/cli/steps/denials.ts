/**
 * Servers of a closed cluster that run and tell this user nothing. To a survey they look like servers that do not answer, or, since
 * their pages leave out what the user may not read, like servers without the directory.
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

/** With a denial it counts as one that has not answered. */
export type Seen = Surveyed & { readonly denial: Denial | null };

/** @param isForbidden  of the pages that the survey has asked for; with a path that of its versions is among them */
export async function withDenials(
  servers: readonly Surveyed[],
  path: VPath | null,
  port: number,
  isForbidden: (address: Address, page: string) => boolean,
): Promise<readonly Seen[]> {
  const seen = servers.map((server): Seen => {
    const { address, answered, relayedBy, relayedErrors } = server;
    const denied = { ...server, answered: false, silence: null };
    // If the pages were relayed, whatever responded directly may have been another machine.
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
  // A server that lets the user read the directory shows which others have it.
  const configs = await createServerPages(port).get(witness.address, "/cluster/configs/");
  return seen.map((server) => {
    const row = isOpen(server) ? configs?.[server.machine ?? ""] : null;
    const served = isPage(row) ? row["configs"] : null;
    return Array.isArray(served) ? { ...server, isConfigured: served.includes(`/${keyOf(path)}`) } : server;
  });
}

/** Whether the user's keys are why no server of the path tells anything. */
export function mayNotRead(servers: readonly Seen[]): boolean {
  const counted = servers.filter(({ isConfigured }) => isConfigured !== false);
  if (counted.some(({ answered }) => answered)) return false;
  // Where the cluster knows none of the keys, an error has said that.
  const isAnswered = servers.some(({ answered }) => answered);
  return isAnswered
    ? counted.some(({ denial }) => isOfUser(denial))
    : servers.some(({ denial }) => denial === "may_not_read");
}

/** Servers without an answer, by the words that go behind their names. */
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
