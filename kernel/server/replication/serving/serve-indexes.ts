/**
 * Serves an image's index in one of three forms: the full text, a delta against an index that the requester has, or
 * only its ID.
 */
import { getEntry, isMissingAt } from "../../../reconciliation/catalog.ts";
import type { ConnId, ImageId } from "../../../core/model/ids.ts";
import { noteFailedRead } from "../../maintenance/scrub/scrub-scheduler.ts";
import { requestDisk, type NodeState } from "../../state/node-state.ts";
import { confirmedImageAt } from "./confirmation.ts";
import { hostListFor } from "./host-list.ts";
import { BLOCKS_PER_REQUEST_MAX } from "../../../core/wire/limits.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { RESPONSES_PER_CONN_MAX } from "../../../rpc/flow-control.ts";
import { sendResponse, sendErrorResponse } from "./send-response.ts";
import type {
  Requester,
  BulkRequest,
  IndexQuery,
  ServingOperation,
} from "../../state/replication/serving.ts";
import { peerSupportsNonUtf8 } from "../../cluster/membership/version-detection.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { versionFor } from "../../state/path-state.ts";
import { NOT_ON_DISK, INDEX_HAS_LARGE_BLOCKS } from "../../../core/wire/messages/message-types.ts";
import { sendFailedReceipt } from "../receipts/receipts.ts";
import { hasLargeBlocks } from "../../../core/index/block-size.ts";

const FOOTER_BYTES = 65;

/**
 * Strips the section checksums from an index request before it is queued, if they must not be kept. They use memory
 * while queued, so an unlisted host may have them in only one request per connection. A requester without the
 * `index-differences` feature gets the full text. For the same reason, an unlisted host with many outstanding requests
 * receives only the first blocks of a long one.
 */
export function trimQueuedRequest(
  node: NodeState,
  conn: ConnId,
  requesterKind: string,
  request: BulkRequest,
): BulkRequest {
  const outstanding = node.connections.conns.get(conn)?.incomingRequests ?? 0;
  if (request.type === "GetBlocks" && requesterKind === "unlisted" && outstanding > RESPONSES_PER_CONN_MAX)
    return { ...request, blocks: request.blocks.slice(0, BLOCKS_PER_REQUEST_MAX) };
  if (request.type !== "GetIndex" && request.type !== "GetIndexAt") return request;
  const supportsDeltas = connSupports(node.connections, conn, "index-differences");
  if (supportsDeltas && (requesterKind !== "unlisted" || outstanding === 1)) return request;
  if (request.type === "GetIndex") return { type: request.type, image: request.image, hint: request.hint };
  return {
    type: request.type,
    path: request.path,
    ...(supportsDeltas && request.idOnly === true ? { idOnly: true } : {}),
  };
}

export function serveIndex(node: NodeState, requester: Requester, query: IndexQuery): void {
  if (query.type === "GetIndex") {
    const { image, sums } = query;
    const waiting = { kind: "serve_index", requester, image, query } as const;
    const text = downloadingIndexText(node, requester.conn, image);
    // Read the index as text first. `handleIndexRead` falls back to raw bytes if the requester supports them.
    if (text === null) return readIndex(node, waiting, true);
    if (sums === undefined) return sendResponse(node, requester, { type: "GetIndex", data: text });
    return requestDisk(node, waiting, { kind: "cut_index", text, sums });
  }
  const { path } = query;
  // Respond with an error while the image's missing tree is being restored. Returning the index would claim that we have
  // the image, and returning null would claim that the path is empty.
  if (isMissingAt(node.catalog, path) && getEntry(node.catalog, path).pending !== null)
    return sendErrorResponse(node, requester, NOT_ON_DISK);
  const committed = versionFor(node, path, "hold");
  if (committed !== null)
    return readIndex(node, { kind: "serve_index", requester, image: committed.image, query }, false);
  const hosts = hostListFor(node, requester.conn, path, { withAddresses: false });
  sendResponse(node, requester, { type: "GetIndexAt", data: null, ...hosts });
}

type IndexRead = Extract<ServingOperation, { kind: "serve_index" }>;

function readIndex(node: NodeState, waiting: IndexRead, isTextOnly: boolean): void {
  const { image, query, requester } = waiting;
  const { sums } = query;
  const isIdOnly = query.type === "GetIndexAt" && query.idOnly === true;
  const acceptsAnySize = isIdOnly || connSupports(node.connections, requester.conn, "large-blocks");
  const options = {
    ...(isTextOnly ? ({ textOnly: true } as const) : {}),
    ...(acceptsAnySize ? {} : ({ smallBlocksOnly: true } as const)),
    ...(sums === undefined ? {} : { sums }),
  };
  requestDisk(node, waiting, { kind: "read_index", image, ...options });
}

export function handleIndexRead(node: NodeState, waiting: IndexRead, result: DiskResult): void {
  const { requester, image, query } = waiting;
  if (!result.ok && result.code === "index_not_text" && peerSupportsNonUtf8(node, requester.conn))
    return readIndex(node, waiting, false);
  if (!result.ok && result.code === "index_large_blocks")
    return sendErrorResponse(node, requester, INDEX_HAS_LARGE_BLOCKS);
  // Without its index, a version can be neither confirmed nor replicated, so do not wait for the periodic scrub.
  const path = query.type === "GetIndex" ? query.hint : query.path;
  if (!result.ok && result.code === "index_missing" && path !== null) noteFailedRead(node, path, image);
  const value = result.ok ? result.value : null;
  const data = value?.kind === "bytes" || value?.kind === "difference" ? value.bytes : null;
  const form = value?.kind === "difference" ? ({ isDifference: true } as const) : {};
  if (query.type === "GetIndex") {
    if (data === null) return sendErrorResponse(node, requester, "index not found");
    return sendResponse(node, requester, { type: "GetIndex", data, ...form });
  }
  const hosts = hostListFor(node, requester.conn, query.path, { withAddresses: false });
  const isConfirmed = confirmedImageAt(node, query.path) === image;
  if (isConfirmed && query.idOnly === true) sendFailedReceipt(node, requester.conn, query.path, image);
  const unconfirmedFlag = isConfirmed ? {} : ({ isOwing: true } as const);
  // To send only the image ID, send the last line of the index, which holds that ID. An index delta ends with the same
  // line.
  const payload = query.idOnly === true ? { data: data?.subarray(-FOOTER_BYTES) ?? null } : { data, ...form };
  sendResponse(node, requester, { type: "GetIndexAt", ...hosts, ...payload, ...unconfirmedFlag });
}

/** Returns the in-memory index text of an image that is being downloaded, since it may not be on the disk yet. */
function downloadingIndexText(
  { downloads: { running, early }, connections }: NodeState,
  conn: ConnId,
  image: ImageId,
): Uint8Array | null {
  for (const { pending, index, text } of [...running.values(), ...early.values()])
    if (pending.image === image && index !== null && text !== null)
      return !hasLargeBlocks(index) || connSupports(connections, conn, "large-blocks") ? text : null;
  return null;
}
