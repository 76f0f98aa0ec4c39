/**
 * Finds out whether the version that a server returned is the newest among a majority of the voters, so that a change is
 * not based on the copy of a lagging server. The request runs in parallel with the request for the index.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { ConnId, MonoMs, Now } from "../../core/model/ids.ts";
import type { Response } from "../../core/wire/messages/message-types.ts";
import { connSupports, sendRpcRequest } from "../../rpc/connections.ts";
import { beginBlockFetch } from "./block-fetcher.ts";
import type { ReaderState, VerifiedIndex } from "./state.ts";

/** How long the server waits for the voters. A stale base is harmless, because the voters refuse it later. */
const WAIT_MS = 2_000;

export function beginQuorumRead(state: ReaderState, conn: ConnId, now: Now, out: Effect[]): void {
  const { links, config, limits } = state;
  state.quorumRead = null;
  if (config.wantsNewest !== true || !connSupports(links, conn, "votes")) return;
  const request = {
    type: "Outcome",
    path: config.path,
    attempt: config.attempt ?? null,
    waitMs: WAIT_MS,
  } as const;
  if (
    sendRpcRequest(
      links,
      conn,
      request,
      (now.mono + limits.requestMs) as MonoMs,
      { conn, what: "newest" },
      out,
    )
  )
    state.quorumRead = { newest: undefined, verified: null };
}

export function handleQuorumResponse(state: ReaderState, response: Response, now: Now, out: Effect[]): void {
  const { quorumRead } = state;
  if (quorumRead === null) return;
  quorumRead.newest =
    response.type === "Outcome" && response.outcome.kind === "read" ? response.outcome.newest : null;
  if (response.type === "Outcome" && response.outcome.kind === "read" && state.config.attempt !== undefined)
    quorumRead.verdict = response.outcome.verdict;
  if (quorumRead.verified !== null) continueAfterQuorumRead(state, quorumRead.verified, now, out);
}

/** Continues with a verified index, as soon as the quorum read has finished. */
export function continueAfterQuorumRead(
  state: ReaderState,
  verified: VerifiedIndex,
  now: Now,
  out: Effect[],
): void {
  const { quorumRead } = state;
  const newest = quorumRead === null ? null : quorumRead.newest;
  if (quorumRead !== null) quorumRead.verified = newest === undefined ? verified : null;
  if (newest === undefined) return;
  if (newest === null) return beginBlockFetch(state, verified, now, out);
  const { index, origin } = verified;
  const isNewer = newest.image !== index.image && newest.timestamp > (origin.timestamp ?? 0);
  const address = isNewer ? (newest.address ?? origin.address) : null;
  const verdict = quorumRead?.verdict === undefined ? {} : { verdict: quorumRead.verdict };
  beginBlockFetch(state, { ...verified, origin: { ...origin, newest: { address }, ...verdict } }, now, out);
}
