/**
 * Handles requests from clients and peers: checks permissions, passes uploads to admission, and queues requests for
 * indexes, blocks and listings behind flow control and the upload bandwidth limit.
 */
import { canariesIn } from "../releases/canary/commit-gate.ts";
import { unreachable } from "../../core/base/assert.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import { consultVoters, openDirectoryVotes } from "../state/replication/votes.ts";
import { directoryAt, directoryFor } from "../../boundary/config.ts";
import { type ConnId, levelOf } from "../../core/model/ids.ts";
import { lengthsOfRanges } from "../../core/delta/ranges.ts";
import { rangeBytesMaxOf, responseBytesOf } from "../../core/delta/requests.ts";
import { MTIME_BYTES, type PackedIndex } from "../../core/index/packed.ts";
import { cachedIndex } from "../../core/index/cache.ts";
import { cachedListing, partOfListing } from "../../reconciliation/listing-cache.ts";
import { receiveUpload } from "../replication/admission/admission.ts";
import type { Upload } from "../state/replication/admission.ts";
import { watchPath } from "../state/replication/receipts.ts";
import { listedNames } from "../state/maintenance/retention.ts";
import {
  acquireCredit,
  INDEX_CREDIT_BYTES_MAX,
  resumeNextParked,
  stuckConnections,
} from "../../rpc/flow-control.ts";
import {
  responseBytesMaxOf,
  beginIncomingRequest,
  proofOf,
  sendRpcMessage,
  connSupports,
} from "../../rpc/connections.ts";
import { reserveTransfer, availableBytesAt } from "../../rpc/rate-limiter.ts";
import { CREDIT_UNIT_BYTES, MTIMES_PER_RESPONSE } from "../../core/wire/limits.ts";
import {
  BUSY,
  type Request,
  type Response,
  TOO_MANY_REQUESTS,
} from "../../core/wire/messages/message-types.ts";
import { digestOfKeepList } from "../../core/wire/files/state-file.ts";
import { sendResponse, sendErrorResponse } from "../replication/serving/send-response.ts";
import { serveBlocks } from "../replication/serving/serve-blocks.ts";
import { trimQueuedRequest, serveIndex } from "../replication/serving/serve-indexes.ts";
import { handleChecksumRequest } from "../replication/serving/serve-checksums.ts";
import { serveRecipes } from "../replication/serving/serve-deltas.ts";
import { handlePutRecords } from "../replication/serving/serve-records.ts";
import { logDigestFieldOf, respondWithRecords } from "../records/reconcile-logs.ts";
import { listingRecordsOf } from "../records/version-records.ts";
import { handleWatchRequest } from "../replication/serving/push-versions.ts";
import { serveTimes } from "../replication/serving/serve-mtimes.ts";
import type { Requester, BulkRequest, QueuedRequest } from "../state/replication/serving.ts";
import { type NodeState, logEvent } from "../state/node-state.ts";
import { MAY_NOT_READ, type AuthProof } from "../../boundary/security-mode.ts";
import { mayRead, mayUploadTo, hasFullAccess } from "../cluster/auth/read-authorisation.ts";
import { announceEpoch } from "../state/replication/epoch-announcements.ts";
import { peerAddressOf } from "../state/network-effects.ts";
import { verifyReportedBlock } from "../maintenance/scrub/repairs.ts";
import { localVersionOf } from "../releases/history/restore.ts";
import { listingFor } from "../cluster/membership/large-blocks.ts";

type ServedRequest = Exclude<Request, { type: "Reset" }>;

export function handleRequest(node: NodeState, conn: ConnId, id: number, message: ServedRequest): void {
  const requester: Requester = { conn, request: id, credit: 0 };
  if (!beginIncomingRequest(node.connections, conn)) {
    const response: Response = { type: "Error", text: TOO_MANY_REQUESTS };
    sendRpcMessage(node.connections, conn, { kind: "response", id, response }, node.effects);
    return;
  }
  if (node.runtime.phase !== "running") return sendErrorResponse(node, requester, "not_running");
  if (!isAllowed(node, conn, message)) return rejectUnauthorised(node, requester, message);
  switch (message.type) {
    case "AppendDir":
    case "ReplaceDir": {
      if (!watchPath(node.receipts, conn, message, node.config.limits))
        return sendErrorResponse(node, requester, "too_many_watches");
      const { path, image, timestamp, signatures, hasLargeBlocks, canary, record } = message;
      const upload: Upload = {
        sender: {
          kind: "client",
          conn,
          request: id,
          oldImage: message.type === "ReplaceDir" ? message.oldImage : null,
          ...(message.type === "ReplaceDir" && message.change !== undefined
            ? { change: message.change }
            : {}),
          ...(message.type === "ReplaceDir" && message.isDated === true && { isDated: true }),
          ...(message.type === "ReplaceDir" && message.isCode === true && { isCode: true }),
          ...(message.type === "ReplaceDir" &&
            message.ageMs !== undefined && { startedAt: node.now.mono - message.ageMs }),
        },
        path,
        mode: message.type === "AppendDir" ? "append" : "replace",
        version: { timestamp, image, signatures, ...(hasLargeBlocks && { hasLargeBlocks }) },
        ...(canary === undefined ? {} : { canary }),
        ...(record && { record }),
      };
      return receiveUpload(node, upload);
    }
    case "Vote":
    case "Voters":
    case "Outcome":
      return queueVoteRequest(node, requester, message);

    case "PutRecords":
      return connSupports(node.connections, conn, "records")
        ? handlePutRecords(node, requester, message)
        : sendErrorResponse(node, requester, "unknown_message");
    case "Watch":
      return handleWatchRequest(node, requester, message);
    case "GetSums":
      return handleChecksumRequest(node, requester, message);
    case "GetIndex":
    case "GetIndexAt":
    case "GetBlock":
    case "GetBlocks":
    case "GetTimes":
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
    case "GetRecipes":
    case "GetRecords":
    case "GetBaseDir": {
      // The reporter disconnects at once, so its report must not wait for credit.
      if (message.type === "GetBlocks" && message.wasCorrupt) verifyReportedBlock(node, message);
      const requesterKind = classifyRequester(node, conn);
      // Only servers may request deltas, because a short request and response can require reading megabytes.
      const feature =
        message.type === "GetRecipes" ? "delta-recipes" : "ranges" in message ? "block-deltas" : null;
      if (
        feature !== null &&
        (requesterKind === "unlisted" || !connSupports(node.connections, conn, feature))
      )
        return sendErrorResponse(node, requester, "not for clients");
      const index = requestedIndexOf(node, message);
      const credit = creditFor(message, responseBytesMaxOf(node.connections, conn), index);
      const queued: QueuedRequest = {
        requester: { ...requester, credit },
        request: trimQueuedRequest(node, conn, requesterKind, message),
        at: node.now.mono,
      };
      const isHeld =
        message.type !== "GetBaseDir" && message.type !== "GetRecords" && !hasUploadAllowance(node);
      const demand = { bytes: credit, imageBytes: prioritySizeOf(message, index), isHeld };
      const decision = acquireCredit(node.serving.credit, conn, requesterKind, queued, demand);
      if (decision === "now") serve(node, queued);
      if (decision === "never") sendErrorResponse(node, requester, TOO_MANY_REQUESTS);
      return;
    }
    default:
      return unreachable(message);
  }
}

/** Queues a request of the `votes` feature for its planner. */
function queueVoteRequest(
  node: NodeState,
  requester: Requester,
  message: Extract<Request, { type: "Vote" | "Voters" | "Outcome" }>,
): void {
  const { path } = message;
  const configured =
    message.type !== "Outcome"
      ? (directoryAt(node.config, path) ?? "no_config")
      : directoryFor(node.config, path);
  if (typeof configured === "string") return sendErrorResponse(node, requester, configured);
  if (!connSupports(node.connections, requester.conn, "votes"))
    return sendErrorResponse(node, requester, "unknown_message");
  const directory = openDirectoryVotes(node.votes, configured.key);
  if (message.type === "Outcome")
    return consultVoters(
      directory,
      { path, purpose: { kind: "outcome", requester, request: message } },
      message.waitMs,
      node.now.mono,
    );
  if (message.type === "Voters")
    return void directory.inquiries.push({
      requester,
      request: message,
      firstRound: node.votes.nextRound,
      isAuthorised: null,
    });
  // A peer may connect from another address than its listed one. A clone has the cluster key too, but is not a peer.
  const { operation } = message;
  const isKnown = operation.kind !== "status" || node.gossip.view.peers.has(operation.sender);
  const isListed =
    classifyRequester(node, requester.conn) !== "unlisted" ||
    (isKnown && proofOf(node.connections, requester.conn)?.by === "cluster");
  directory.inbox.push({ request: message, from: { requester, isListed }, isVerified: false });
}

/**
 * Returns true if the connection is authorised for the request. In a closed cluster, reads and uploads each need
 * permission.
 */
function isAllowed(node: NodeState, conn: ConnId, message: ServedRequest): boolean {
  const proof = proofOf(node.connections, conn);
  switch (message.type) {
    case "AppendDir":
    case "ReplaceDir":
    case "PutRecords":
      return mayUploadTo(node, proof, message.path);
    case "GetIndexAt": {
      // A request for the ID alone is a confirmation. Without the feature, the response would be the whole index.
      const isConfirmation =
        message.idOnly === true && connSupports(node.connections, conn, "index-differences");
      return mayRead(node, proof, message.path) || (isConfirmation && mayUploadTo(node, proof, message.path));
    }
    case "GetBaseDir":
    case "GetBlocks":
    case "GetTimes":
      return mayRead(node, proof, message.path);
    case "GetBlock":
      return message.hint === null || mayRead(node, proof, message.hint.path);
    case "GetIndex":
      return hasFullAccess(node, proof) || isReadable(node, proof, message);
    case "Outcome":
    case "Voters":
      return mayUploadTo(node, proof, message.path) || mayRead(node, proof, message.path);
    case "Watch":
      return true; // each path is authorised whenever it is reported
    case "Vote":
    case "GetRecords":
    case "GetSums":
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
    case "GetRecipes":
      return hasFullAccess(node, proof); // only servers send these
    default:
      return unreachable(message);
  }
}

/**
 * Returns true if a client may read the index: it must belong to the live or a retained version of a path that the
 * client may read.
 */
function isReadable(
  node: NodeState,
  proof: AuthProof | null,
  { image, hint }: Extract<Request, { type: "GetIndex" }>,
): boolean {
  if (hint === null || levelOf(hint) < 1 || !mayRead(node, proof, hint)) return false;
  return localVersionOf(node, hint, image) !== null;
}

/** Rejects an unauthorised request without revealing anything about the directory or its servers. */
function rejectUnauthorised(node: NodeState, requester: Requester, message: Request): void {
  if (message.type === "PutRecords")
    return sendResponse(node, requester, { type: message.type, reason: "signature_mismatch" });
  if (message.type !== "AppendDir" && message.type !== "ReplaceDir")
    return sendErrorResponse(node, requester, MAY_NOT_READ);
  const { type, path, image } = message;
  const [reason, detail] = [
    "signature_mismatch",
    "the client has not authenticated with a key that is allowed to deploy to this path",
  ];
  const client = node.connections.conns.get(requester.conn)?.address;
  logEvent(node, "upload_refused", {
    path,
    image,
    reason,
    detail,
    ...(client === undefined ? {} : { client }),
  });
  sendResponse(node, requester, { type, accepted: false, reason, hosts: new Map() });
}

/** Returns the flow-control credit, in bytes, to reserve for a response whose size is not yet known. */
function creditFor(message: BulkRequest, blocksBytesMax: number, index: PackedIndex | null): number {
  if (message.type === "GetIndex" || message.type === "GetIndexAt") return INDEX_CREDIT_BYTES_MAX;
  if (message.type === "GetTimes") return MTIMES_PER_RESPONSE * MTIME_BYTES;
  if ("ranges" in message)
    return Math.min(
      responseBytesOf(message, lengthsOfRanges(message.ranges)),
      rangeBytesMaxOf(message),
      blocksBytesMax,
    );
  const blockBytes = index?.blockBytes ?? CREDIT_UNIT_BYTES;
  if (message.type !== "GetBlocks") return blockBytes;
  return Math.min(message.blocks.length * blockBytes, Math.max(blockBytes, blocksBytesMax));
}

/**
 * Returns the image size by which a request is prioritised. Listings and indexes count as 0, since downloads start with
 * them.
 */
function prioritySizeOf(message: BulkRequest, index: PackedIndex | null): number {
  const isForData = message.type === "GetBlock" || message.type === "GetBlocks" || "ranges" in message;
  return isForData ? (index?.totalBytes ?? Infinity) : 0;
}

/** Returns the index of the image whose data is requested, if it is in memory. */
function requestedIndexOf(node: NodeState, message: BulkRequest): PackedIndex | null {
  if (message.type !== "GetBlock" && message.type !== "GetBlocks" && !("ranges" in message)) return null;
  const path = message.type === "GetBlock" ? message.hint?.path : message.path;
  if (path === undefined || levelOf(path) < 1) return null;
  const download = node.downloads.running.get(path);
  const image = message.type === "GetBlock" ? (download?.pending.image ?? null) : message.image;
  const downloadIndex = download?.pending.image === image ? download?.index : null;
  const servedImage = image ?? getEntry(node.catalog, path).committed?.image;
  return downloadIndex ?? (servedImage === undefined ? null : cachedIndex(node.serving.indexes, servedImage));
}

function classifyRequester(node: NodeState, conn: ConnId): "unlisted" | "peer" | "follower" {
  if (peerAddressOf(node, conn) === null) return "unlisted";
  return connSupports(node.connections, conn, "follow") ? "follower" : "peer";
}

/** Closes connections that send requests but do not read the responses. Called once per gossip round. */
export function closeStuckConnections(node: NodeState): void {
  for (const conn of stuckConnections(node.serving.credit, node.now.mono))
    node.effects.push({ kind: "close", conn });
}

/** Serves queued requests as far as flow-control credit and the upload bandwidth limit allow. */
export function serveQueuedRequests(node: NodeState): void {
  const { serving } = node;
  const { credit } = serving;
  serving.isThrottled = false;
  if (credit.waiting.size === 0) return;
  while (hasUploadAllowance(node)) {
    const queued = resumeNextParked(credit);
    if (queued === null) return;
    serve(node, queued);
  }
  serving.isThrottled = true;
}

function hasUploadAllowance({ serving, config, now }: NodeState): boolean {
  return availableBytesAt(serving.pace, config.settings.uploadRate, now.mono) > 0;
}

/**
 * Returns true if a peer's block request has been queued for too long, because this server is overloaded or its
 * bandwidth is limited. Shedding it sends the peer to another source before its timeout, so no block is sent twice.
 */
function isExpired(node: NodeState, { requester, request: { type }, at }: QueuedRequest): boolean {
  if (type !== "GetBlock" && type !== "GetBlocks") return false;
  if (node.config.settings.uploadRate === null && classifyRequester(node, requester.conn) !== "follower")
    return false;
  return (
    node.now.mono - at > node.config.limits.requestMs / 2 &&
    connSupports(node.connections, requester.conn, "follow")
  );
}

function serve(node: NodeState, queued: QueuedRequest): void {
  const { requester, request: message } = queued;
  reserveTransfer(node.serving.pace, requester.credit);
  // Check again, because the user's permission may have been revoked while the request was queued.
  if (!isAllowed(node, requester.conn, message)) return sendErrorResponse(node, requester, MAY_NOT_READ);
  if (isExpired(node, queued)) return sendErrorResponse(node, requester, BUSY);
  switch (message.type) {
    case "GetIndex":
    case "GetIndexAt":
      return serveIndex(node, requester, message);
    case "GetBlock":
    case "GetBlocks":
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
      return serveBlocks(node, requester, message);
    case "GetRecipes":
      return serveRecipes(node, requester, message);
    case "GetRecords":
      return sendResponse(node, requester, respondWithRecords(node.records, message));
    case "GetTimes":
      return serveTimes(node, requester, message);
    case "GetBaseDir": {
      const directory = directoryAt(node.config, message.path);
      if (directory === undefined) return sendErrorResponse(node, requester, "No such config");
      const listing =
        message.part === undefined
          ? cachedListing(node.serving.listings, node.catalog, message.path)
          : partOfListing(node.catalog, message.path, message.part);
      const { configHash } = directory;
      const keepListHash = digestOfKeepList(listedNames(node.retention, message.path));
      const canaries = connSupports(node.connections, requester.conn, "canary")
        ? canariesIn(node, message.path)
        : null;
      const plans = canaries === null ? {} : { canaries }; // an empty map means that all releases have finished
      const isForPeer =
        connSupports(node.connections, requester.conn, "records") &&
        hasFullAccess(node, proofOf(node.connections, requester.conn));
      announceEpoch(node, requester.conn, message.path);
      return sendResponse(node, requester, {
        type: "GetBaseDir",
        configHash,
        keepListHash,
        // Only a reader requests an entry by name.
        ...(message.part !== undefined && "name" in message.part
          ? { listing }
          : listingFor(node, requester.conn, listing)),
        ...plans,
        ...(isForPeer && { ...logDigestFieldOf(node), ...listingRecordsOf(node, message.path) }),
      });
    }
    default:
      return unreachable(message);
  }
}
