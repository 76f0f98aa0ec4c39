/**
 * Fetches the modification times of a version's files from the server that sent the index, because tools such as `make`
 * compare them.
 *
 * This is best effort: if the times do not arrive within a few seconds, the reader becomes ready without them.
 */
import type { ConnId, MonoMs } from "../../core/model/ids.ts";
import { type PackedIndex, MTIME_BYTES } from "../../core/index/packed.ts";
import { completeRpcRequest, sendRpcRequest, connSupports } from "../../rpc/connections.ts";
import { MTIMES_PER_RESPONSE } from "../../core/wire/limits.ts";
import type { Response } from "../../core/wire/messages/message-types.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import type { VerifiedIndex, ReaderState, MtimeFetch } from "./state.ts";

/** Total timeout for all requests for modification times. */
const MTIME_TIMEOUT_MS = 5_000;
/**
 * Upper limit for a modification time (the year 2255). A server can send any number, but file systems reject later
 * times.
 */
const TIME_MS_MAX = 9e12;

export function needsMtimes(times: boolean | VersionRank, { index, provenance }: VerifiedIndex): boolean {
  if (typeof times === "boolean") return times;
  return times.image !== index.image || times.timestamp !== provenance.timestamp;
}

/**
 * Starts fetching modification times. Returns null if the server does not support that, or the request cannot be sent.
 */
export function beginMtimeFetch(state: ReaderState, { image, entryCount }: PackedIndex): MtimeFetch | null {
  const { conn, links, deadline } = state;
  if (conn === null || !connSupports(links, conn, "times")) return null;
  const until = Math.min(state.now.mono + MTIME_TIMEOUT_MS, deadline) as MonoMs;
  const mtimeFetch = { conn, image, times: new Float64Array(entryCount), from: 0, until };
  return requestMtimes(state, mtimeFetch) ? mtimeFetch : null;
}

function requestMtimes(state: ReaderState, { conn, image, from, until }: MtimeFetch): boolean {
  const request = { type: "GetTimes", image, path: state.config.path, from } as const;
  return sendRpcRequest(state.links, conn, request, until, { conn, what: "times" }, state.effects);
}

/** Stores one batch of modification times. Returns true if the next batch was requested, false if the fetch is over. */
export function storeMtimeBatch(state: ReaderState, mtimeFetch: MtimeFetch, response: Response): boolean {
  const { times, from } = mtimeFetch;
  const data = response.type === "GetTimes" ? response.data : null;
  const count = Math.min(MTIMES_PER_RESPONSE, times.length - from);
  if (data?.length !== count * MTIME_BYTES) return false;
  const view = new DataView(data.buffer, data.byteOffset, data.length);
  for (let at = 0; at < count; at++) {
    const [low, high] = [view.getUint32(at * MTIME_BYTES, true), view.getUint32(at * MTIME_BYTES + 4, true)];
    times[from + at] = Math.min(high * 2 ** 32 + low, TIME_MS_MAX);
  }
  mtimeFetch.from += count;
  return mtimeFetch.from < times.length && requestMtimes(state, mtimeFetch);
}

/** Cancels the outstanding request for modification times, without counting it as a failure of the server. */
export function cancelMtimeRequest({ links }: ReaderState, conn: ConnId): void {
  for (const [request, { tag }] of links.conns.get(conn)?.calls ?? [])
    if (tag.what === "times") completeRpcRequest(links, conn, request);
}
