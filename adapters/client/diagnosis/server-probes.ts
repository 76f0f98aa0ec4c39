/**
 * The requests of `ciruela doctor` that depend on what the servers have reported: TCP connections between servers, and
 * the signers of the current versions. A server notices neither fault by itself until a deployment or a new peer needs it.
 */
import { parseRelayResponse, printRelayRequest } from "../../../kernel/boundary/status/relay.ts";
import { historyPagePath } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { type StatusClient, mapConcurrently } from "../connection/status-client.ts";
import type { BrokenLink, ExaminedServer } from "./cluster-facts.ts";
import { groupsOf } from "./findings.ts";
import { identitiesOf } from "./peer-links.ts";

/** Each server connects to this many of the servers that follow it, which covers every link of a cluster of five. */
const PROBED_PEERS_MAX = 4;
/** A link is blocked only if every attempt fails, so that a busy server is not blamed. */
const PROBE_ATTEMPTS = 2;
/** A short page. Any HTTP status proves that the link works. */
const PROBE_PAGE = "/configs/";
const VERIFIED_PATHS_MAX = 500;

/** Has the servers relay a request to each other, and returns the links on which no response arrived. */
export async function findBlockedTcpLinks(
  up: readonly ExaminedServer[],
  get: StatusClient["get"],
): Promise<readonly BrokenLink[]> {
  const candidates = up.filter(({ diagnostics, survey }) => diagnostics !== null && !survey.isCopy);
  // Servers with different cluster keys may fail in the TLS handshake, which says nothing about TCP.
  const links = groupsOf(candidates, ({ fingerprint }) => fingerprint ?? "").flatMap(([, ring]) =>
    ring.flatMap((sender, at) => {
      if (sender.survey.relayedBy !== undefined) return []; // Relayed requests cannot be chained.
      const count = Math.min(PROBED_PEERS_MAX, ring.length - 1);
      const receivers = Array.from({ length: count }, (_, step) => ring[(at + 1 + step) % ring.length] ?? []);
      return receivers.flat().map((receiver) => ({ sender, receiver }));
    }),
  );
  const isBlocked = async ({ sender, receiver }: BrokenLink): Promise<boolean> => {
    const identities = identitiesOf(receiver);
    const listed = (sender.peers ?? []).filter(({ addr, machine_id: machine }) =>
      identities.some((each) => each === addr || each === machine),
    );
    for (let attempt = 0; attempt < PROBE_ATTEMPTS; attempt++)
      for (const { addr } of listed) {
        const target = { address: addr as Address, machine: null };
        const request = printRelayRequest({ ...target, pages: [PROBE_PAGE], isRetry: true });
        const [response] = parseRelayResponse(await get(sender.survey.address, request), 1) ?? [];
        if (response === undefined || response.status !== undefined) return false;
      }
    return listed.length > 0;
  };
  const results = await mapConcurrently(links, isBlocked);
  return links.filter((_, at) => results[at]);
}

/** Returns the paths whose current version is not signed by any key that its server still accepts from a peer. */
export async function findUnauthorisedPaths(
  up: readonly ExaminedServer[],
  get: StatusClient["getFrom"],
): Promise<readonly VPath[]> {
  const holdings = up
    .filter(({ diagnostics }) => diagnostics !== null)
    .flatMap((server) => server.survey.holdings.map((holding) => ({ ...holding, server })))
    .filter(({ state }) => state === "complete")
    .toSorted((a, b) => b.since.localeCompare(a.since, "en"));
  const newest = groupsOf(holdings, ({ path }) => path).flatMap(([, [first]]) => first ?? []);
  const results = await mapConcurrently(newest.slice(0, VERIFIED_PATHS_MAX), async ({ server, path }) =>
    (await get(server.survey, historyPagePath(path)))?.["is_authorised"] === false ? [path] : [],
  );
  return results.flat().toSorted();
}
