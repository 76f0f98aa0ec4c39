/**
 * Fetches the index from the current server, and checks it against its ID.
 *
 *   checksum the previous index -> request -> apply the delta, if any -> check -> `verify-signatures.ts`
 */
import { type ConnId, parentOf } from "../../core/model/ids.ts";
import { MAY_NOT_READ } from "../../boundary/security-mode.ts";
import {
  type OperationOf,
  type ReaderConfig,
  type ReaderState,
  abandonCurrentServer,
  endRead,
  sendReaderRequest,
  startDiskRequest,
} from "./state.ts";
import type { Request, Response } from "../../core/wire/messages/message-types.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { UNLISTED, acceptIndex, obtainListing, requestEarlyListing } from "./verify-signatures.ts";
import { beginBlockFetch } from "./block-fetcher.ts";
import { queueReportedPeers } from "./discovery.ts";

export const RESPONSE_MISMATCH = "the response does not match the request";

/** Returns the index text that the caller supplied, if any. Servers are then needed only for blocks. */
export function suppliedIndexText({ wanted }: ReaderConfig): Uint8Array | null {
  return wanted.kind === "blocks" ? (wanted.text ?? null) : null;
}

export function checksumPreviousIndex(state: ReaderState): void {
  const { last: text } = state.config;
  if (text === undefined) return;
  state.sums = "coming";
  startDiskRequest(state, { kind: "sum" }, { kind: "sum_index", text });
}

export function requestIndex(state: ReaderState, conn: ConnId): void {
  const { path, version = null } = state.config;
  const delta = state.sums instanceof Uint8Array ? { sums: state.sums } : {};
  const request: Request =
    version === null
      ? { type: "GetIndexAt", path, ...delta }
      : { type: "GetIndex", image: version, hint: path, ...delta };
  sendReaderRequest(state, { conn, what: "index" }, request);
  if (version === null) requestEarlyListing(state, conn);
}

/** Requests the full index from the same server after a delta failed to apply, which a checksum collision can cause. */
function requestFullIndex(state: ReaderState, conn: ConnId): void {
  state.sums = null;
  requestIndex(state, conn);
}

export function handleIndexResponse(state: ReaderState, conn: ConnId, response: Response): void {
  const { last: like, version = null } = state.config;
  if (response.type === "Error") {
    const code = response.text === MAY_NOT_READ ? response.text : version === null ? "unreachable" : "gone";
    return abandonCurrentServer(state, code, response.text);
  }
  if (response.type !== "GetIndexAt" && response.type !== "GetIndex")
    return abandonCurrentServer(state, "unreachable", RESPONSE_MISMATCH);
  const address = state.links.conns.get(conn)?.address;
  if (response.type === "GetIndexAt" && address !== undefined) queueReportedPeers(state, address, response);
  const { data, isDifference } = response;
  const hosts = response.type === "GetIndexAt" ? response.hosts : new Map();
  if (data === null) return abandonCurrentServer(state, "nothing_there", "");
  if (isDifference !== true) return checkIndex(state, { kind: "check", conn, text: data, hosts });
  if (like !== undefined && state.sums !== null)
    return startDiskRequest(
      state,
      { kind: "join", conn, hosts },
      { kind: "join_index", like, difference: data },
    );
  abandonCurrentServer(state, "index_invalid", "the server sent an index difference that was not requested");
}

export function checkIndex(state: ReaderState, pending: OperationOf<"check" | "check_own">): void {
  startDiskRequest(state, pending, { kind: "check_index", text: pending.text });
}

export function handleIndexJoined(
  state: ReaderState,
  pending: OperationOf<"join">,
  result: DiskResult,
): void {
  if (!result.ok || result.value.kind !== "bytes") return requestFullIndex(state, pending.conn);
  checkIndex(state, { ...pending, kind: "check", text: result.value.bytes, isJoined: true });
}

export function handleIndexChecked(
  state: ReaderState,
  pending: OperationOf<"check">,
  result: DiskResult,
): void {
  const { conn, text, hosts, isJoined } = pending;
  if (!result.ok && isJoined === true) return requestFullIndex(state, conn);
  const reject = (reason: string): void => abandonCurrentServer(state, "index_invalid", reason, text);
  if (!result.ok || result.value.kind !== "index") return reject(result.ok ? "" : result.detail);
  const { index } = result.value;
  const { version = null, path } = state.config;
  if (version !== null && version !== index.image)
    return reject("the server sent the index of a different version");
  state.candidate = { index, text, hosts };
  const parent = parentOf(path);
  if (version !== null || parent === null) return acceptIndex(state, conn, UNLISTED, []);
  obtainListing(state, conn, parent);
}

export function handleSuppliedIndexChecked(state: ReaderState, text: Uint8Array, result: DiskResult): void {
  const index = result.ok && result.value.kind === "index" ? result.value.index : null;
  if (index !== null && index.image === state.config.version) {
    const hosts = new Map();
    const provenance = { address: null, ...UNLISTED, signers: [], hosts };
    return beginBlockFetch(state, { index, text, hosts, provenance });
  }
  const detail = result.ok ? "the saved index belongs to a different version" : result.detail;
  endRead(state, { ok: false, code: "index_invalid", detail, text });
}
