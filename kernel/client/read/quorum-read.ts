/**
 * Finds out whether the version that a server returned is the newest among a majority of the voters, so that a change is
 * not based on the copy of a lagging server. The request runs in parallel with the request for the index. If this client
 * has deployed a version of the path, the index is requested only after the voters have named another one.
 */
import type { ConnId } from "../../core/model/ids.ts";
import type { Response } from "../../core/wire/messages/message-types.ts";
import { compareVersions } from "../../reconciliation/version.ts";
import { connSupports, sendRpcRequest } from "../../rpc/connections.ts";
import { type WrittenVersion, forgetWritten } from "../pool/server-memory.ts";
import { beginBlockFetch } from "./block-fetcher.ts";
import { type ReaderState, type VerifiedIndex, requestDeadlineOf } from "./state.ts";

/** How long the server waits for the voters. A stale base is harmless, because the voters refuse it later. */
const WAIT_MS = 2_000;

/**
 * Returns the client's own version if the voters have decided it during this call, which has waited for its turn. Reading
 * that version is linearisable without another request.
 */
export function skipQuorumRead(state: ReaderState, conn: ConnId): WrittenVersion | null {
  const written = writtenVersionOf(state, conn);
  if (written === undefined || written.signedAt <= (state.config.calledAt ?? Infinity)) return null;
  // If the call has to read again, or ends without a new version, the next read must ask the voters.
  forgetWritten(state.config.memory, state.config.path);
  state.quorumRead = {
    kind: "read",
    newest: { ...written.version, address: null, isOwn: false },
    verdict: "lost",
  };
  return written;
}

export function beginQuorumRead(state: ReaderState, conn: ConnId): void {
  const { links, config, effects } = state;
  const { path, wantsNewest, attempt = null } = config;
  state.quorumRead = null;
  if (wantsNewest !== true || !connSupports(links, conn, "votes")) return;
  const request = { type: "Outcome", path, attempt, waitMs: WAIT_MS } as const;
  if (sendRpcRequest(links, conn, request, requestDeadlineOf(state), { conn, what: "newest" }, effects))
    state.quorumRead = { kind: "pending", verified: null, written: writtenVersionOf(state, conn) };
}

/** Handles the voters' response. Returns the client's own version if the server has it and it is still the newest. */
export function handleQuorumResponse(state: ReaderState, response: Response): WrittenVersion | null {
  if (state.quorumRead?.kind !== "pending") return null;
  const { verified, written } = state.quorumRead;
  const read = response.type === "Outcome" && response.outcome.kind === "read" ? response.outcome : null;
  state.quorumRead = read?.newest ? { kind: "read", newest: read.newest, verdict: read.verdict } : null;
  if (verified !== null) continueAfterQuorumRead(state, verified);
  if (written === undefined || read?.newest?.address !== null || read.arriving !== null) return null;
  return compareVersions(read.newest, written.version) === 0 ? written : null;
}

/** Returns the version that the client has deployed, if the voters can confirm it on this connection. */
export function writtenVersionOf({ config, links }: ReaderState, conn: ConnId): WrittenVersion | undefined {
  return config.wantsNewest === true && connSupports(links, conn, "votes")
    ? config.memory?.written.get(config.path)
    : undefined;
}

/** Continues with a verified index, as soon as the quorum read has finished. */
export function continueAfterQuorumRead(state: ReaderState, verified: VerifiedIndex): void {
  const { quorumRead } = state;
  if (quorumRead === null) return beginBlockFetch(state, verified);
  if (quorumRead.kind === "pending") return void (quorumRead.verified = verified);
  const { newest } = quorumRead;
  const { index, provenance } = verified;
  const isNewer = newest.image !== index.image && newest.timestamp > (provenance.timestamp ?? 0);
  const address = isNewer ? (newest.address ?? provenance.address) : null;
  const verdict = state.config.attempt === undefined ? {} : { verdict: quorumRead.verdict };
  beginBlockFetch(state, { ...verified, provenance: { ...provenance, newest: { address }, ...verdict } });
}
