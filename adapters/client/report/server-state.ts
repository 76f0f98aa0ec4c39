/** Describes servers that are unreachable or do not have a version yet. */
import type { SilenceReport, SurveyedServer as Surveyed } from "../../../kernel/client/survey/survey.ts";
import type { OutstandingServer, WaitCause } from "../../../kernel/boundary/upload-events.ts";
import { serverAt } from "../../../kernel/client/outcome/server-identity.ts";
import { type AccessDenial, describeDenial, ConnectionDiagnostics } from "../connection/diagnostics.ts";
import { formatServerProblems, describeConnectivity } from "./notices/server-descriptions.ts";
import { groupBy, relativeTime } from "./format.ts";
import type { ServerNames } from "./server-names.ts";

/** A server found by a survey. If `denial` is set, the server is running but authentication or authorisation failed. */
export type SurveyedServer = Surveyed &
  Pick<OutstandingServer, "isUnlisted"> & { readonly denial: AccessDenial | null };

/** Explains why a server does not have the uploaded version yet, as a phrase that follows the server's name. */
export function describeMissingServer(
  server: OutstandingServer,
  names: ServerNames,
  nowMs: number,
  diagnostics: ConnectionDiagnostics,
): string {
  const denial = diagnostics.authFailureAt(server.address);
  if (denial !== null) return describeDenial(denial);
  const { cause = "pending", share = 0, waitsFor = [] } = server;
  const percent = `${Math.floor(100 * share)}%`;
  const outage = describeUnusualOutage(server);
  const texts: Readonly<Record<WaitCause, string>> = {
    unreachable: outage ?? `unreachable${lastSeen(server.silence, nowMs)}`,
    no_response: "has not responded to the upload request",
    fetching: `downloading (${percent})`,
    no_source: `stalled at ${percent}, with no source for the remaining blocks`,
    check: "running the check hook",
    canary: `waiting for the canary ${waitsFor.length === 1 ? "server" : "servers"} ${names.listEntries(waitsFor)}`,
    after: "running the after hook",
    unconfirmed: "has the version, but has not confirmed it to this client",
    pending: outage ?? "not confirmed yet",
  };
  const problems = formatServerProblems(server.problems);
  return texts[cause] + (problems === "" ? "" : ` (${problems})`);
}

/**
 * Describes a server that is slow, partly firewalled, long gone, unlisted or using another cluster key. Returns null if it is
 * simply down.
 */
export function describeUnusualOutage(
  server: Pick<OutstandingServer, "address" | "silence" | "isUnlisted">,
): string | null {
  const { silence } = server;
  if (silence === null) return describeConnectivity(server);
  const { contact, cause, relayObstacle, isGone } = silence;
  const isDown = contact === "unreachable" && cause === undefined && relayObstacle === undefined && !isGone;
  return isDown ? null : describeConnectivity(server);
}

/** Turns a phrase that starts with a verb, and normally follows a server's name, into a clause that can follow a colon. */
export function withSubject(phrase: string, serverCount: number): string {
  return /^(?:is|has|does|cannot) /.test(phrase) ? `${serverCount === 1 ? "it" : "each"} ${phrase}` : phrase;
}

function lastSeen(silence: SilenceReport | null, nowMs: number): string {
  const timeMs = Date.parse(silence?.since ?? "");
  return Number.isNaN(timeMs) ? "" : ` (last seen ${relativeTime(timeMs, nowMs)})`;
}

/** Describes the servers that did not respond to a survey, with one sentence for each cause. */
export function describeUnresponsiveServers(
  silent: readonly SurveyedServer[],
  names: ServerNames,
  nowMs: number,
): readonly string[] {
  const causeOf = (server: SurveyedServer): string | null =>
    server.denial === null ? describeUnusualOutage(server) : describeDenial(server.denial);
  return [...groupBy(silent, causeOf)].map(([cause, servers]) => {
    if (cause !== null) return `${names.list(servers)}: ${withSubject(cause, servers.length)}.`;
    const ports = new Set(servers.map(({ address }) => address.slice(address.lastIndexOf(":") + 1)));
    const portClause = ports.size === 1 ? `port ${[...ports].join("")} is open` : "their ports are open";
    return servers.length === 1
      ? `${names.list(servers)} is unreachable${lastSeen(servers[0]?.silence ?? null, nowMs)}. Check that it is running and that ${portClause}.`
      : `${names.list(servers)} are unreachable. Check that they are running and that ${portClause}.`;
  });
}

/** Returns one sentence for each server that relayed the responses of other servers. */
export function describeRelays(servers: readonly Surveyed[], names: ServerNames): readonly string[] {
  return [...groupBy(servers, ({ relayedBy }) => relayedBy)].flatMap(([address, relayed]) => {
    if (address === undefined) return [];
    return `Note: ${names.list(relayed)} ${relayed.length === 1 ? "was" : "were"} reached through ${names.of(serverAt(address))}.`;
  });
}
