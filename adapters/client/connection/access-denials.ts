/**
 * Identifies servers of a closed cluster that are running but deny this user access.
 *
 * To a plain survey, such a server looks unreachable. It can also look as if it did not have the directory, because
 * status pages omit anything that the user may not read.
 */
import { type SurveyedServer, unlistedEntryPointsOf } from "../../../kernel/client/survey/survey.ts";
import { type Address, keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { historyPagePath, isJsonObject } from "../../../kernel/boundary/status/status-page-parser.ts";
import { createStatusClient } from "./status-client.ts";
import { groupBy } from "../report/format.ts";
import { type AccessDenial, describeDenial, isCausedByUserKey } from "./diagnostics.ts";
import { ClusterAccess } from "./cluster-access.ts";

/**
 * A surveyed server, annotated with the reason why access failed, if it did. Such a server counts as not having
 * responded.
 */
export type SurveyedServerAccess = SurveyedServer & {
  readonly denial: AccessDenial | null;
  /** Set for an unresponsive host that the user named, but that is in no server's `peers.txt`. */
  readonly isUnlisted?: true;
};

/**
 * Annotates survey results with access denials.
 *
 * @param isForbidden returns true if the server denied the survey's request for an endpoint; a survey of one path
 *   includes that path's history endpoint
 */
export async function annotateAccessDenials(
  servers: readonly SurveyedServer[],
  path: VPath | null,
  access: ClusterAccess,
  isForbidden: (address: Address, page: string) => boolean,
): Promise<readonly SurveyedServerAccess[]> {
  const { diagnostics } = access;
  const unlisted = unlistedEntryPointsOf(servers);
  const annotated = servers.map((server): SurveyedServerAccess => {
    const { address, answered, relayedBy, relayedErrors } = server;
    const denied = { ...server, answered: false, silence: null };
    // If a server's status pages came through a relay, ignore any access denial on the direct connection, because its
    // address may lead to a different machine from here.
    const isHidden = (page: string): boolean =>
      relayedErrors?.get(page) === 403 || (relayedBy === undefined && isForbidden(address, page));
    if (path !== null && isHidden(historyPagePath(path)))
      return { ...denied, isConfigured: true, hidesPath: true, denial: "may_not_read" };
    if (relayedBy !== undefined && diagnostics.contradictsPinnedKey(address)) {
      const { relayedBy: _, ...unrelayed } = denied;
      return { ...unrelayed, holdings: [], versions: null, denial: diagnostics.authFailureAt(address) };
    }
    if (answered) return { ...server, denial: null };
    if (isHidden("/status/") || isHidden("/base-dirs/"))
      return { ...denied, isConfigured: path === null ? null : false, denial: "may_not_read" };
    const denial =
      relayedErrors?.get("/status/") === 401 ? "key_not_allowed" : diagnostics.authFailureAt(address);
    if (denial !== null) return { ...denied, denial };
    return { ...server, denial, ...(unlisted.has(server) ? { isUnlisted: true } : {}) };
  });
  const needsConfigLookup = ({ denial, isConfigured }: SurveyedServerAccess): boolean =>
    denial === "key_not_allowed" && isConfigured === null;
  const witness = annotated.find(
    ({ answered, isConfigured, relayedBy }) => answered && isConfigured === true && relayedBy === undefined,
  );
  if (path === null || witness === undefined || !annotated.some(needsConfigLookup)) return annotated;
  // Servers that denied access did not reveal whether they are configured for the path, so request that information
  // from a server that granted access.
  const configs = await createStatusClient(access).get(witness.address, "/cluster/configs/");
  return annotated.map((server) => {
    const row = needsConfigLookup(server) ? configs?.[server.machine ?? ""] : null;
    const served = isJsonObject(row) ? row["configs"] : null;
    return Array.isArray(served) ? { ...server, isConfigured: served.includes(`/${keyOf(path)}`) } : server;
  });
}

/**
 * Returns true if no server that is configured for the path responded, and the cause is that the user's keys lack read
 * access.
 */
export function isReadAccessDenied(servers: readonly SurveyedServerAccess[]): boolean {
  const relevant = servers.filter(({ isConfigured }) => isConfigured !== false);
  if (relevant.some(({ answered }) => answered)) return false;
  // If the cluster rejected all of the user's keys during the TLS handshake, that error has already been reported.
  const hasAnyResponse = servers.some(({ answered }) => answered);
  return hasAnyResponse
    ? relevant.some(({ denial }) => isCausedByUserKey(denial))
    : servers.some(({ denial }) => denial === "may_not_read");
}

/** Groups unresponsive servers by cause. Each key is a phrase that can follow the server names in a message. */
export function groupByFailureCause(
  silent: readonly SurveyedServerAccess[],
): ReadonlyMap<string, readonly SurveyedServerAccess[]> {
  return groupBy(silent, ({ denial }) => (denial === null ? "does not respond" : describeDenial(denial)));
}

/** Restores the type of annotated servers that have passed through a routine of the kernel. */
export function withDenials(servers: readonly SurveyedServer[]): readonly SurveyedServerAccess[] {
  return servers as readonly SurveyedServerAccess[];
}
