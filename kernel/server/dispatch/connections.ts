/**
 * Decodes incoming frames and routes each request, response or notification to its module. Also cleans up when a
 * connection closes.
 */
import { unreachable } from "../../core/base/assert.ts";
import { discardPushedIndex } from "../state/replication/downloads.ts";
import { queueAnnouncedVersion } from "../replication/anti-entropy/download-queue.ts";
import { baseOfKey } from "../state/replication/anti-entropy.ts";
import { type NodeState, type RequestTag, logEvent } from "../state/node-state.ts";
import { handleBlockAnnouncement, handleSourcesChanged } from "../../block-scheduling/download.ts";
import type { ConnId } from "../../core/model/ids.ts";
import {
  handleSourceResponse,
  handleTimesResponse,
  handleSourceFailure,
  handlePushedIndex,
  gossipProgress,
  runScheduler,
} from "../replication/downloads/downloads.ts";
import { responsePolicyOf } from "../replication/downloads/response-policy.ts";
import { trackOrphanedDownloads } from "../replication/downloads/orphaned-downloads.ts";
import { handleRequest } from "./handle-requests.ts";
import { closeWatchSession } from "../replication/serving/push-versions.ts";
import { invalidatePeerVersions } from "../cluster/membership/version-detection.ts";
import { handleLegacyPushResponse } from "../cluster/membership/legacy-push.ts";
import { reportInvalidListing } from "../monitoring/problems/image-problems.ts";
import {
  handleFollow,
  dropSubscriptions,
  findSubscription,
  handleUnfollow,
} from "../replication/downloads/subscriptions.ts";
import { removeClientWatches, declareImage } from "../state/replication/receipts.ts";
import { handleListingResponse, retryListingRequest } from "../replication/anti-entropy/anti-entropy.ts";
import {
  completeRpcRequest,
  awaitsResponse,
  handleConnClosed,
  countMalformedFrame,
  isConnOpen,
  proofOf,
  sendRpcMessage,
  takeIdleConnections,
  resetConn,
} from "../../rpc/connections.ts";
import { recordResponseTime } from "../../rpc/request-timeout.ts";
import {
  receiveResponse,
  recordRequestArrival,
  type ResponseOutcome,
  setSendLevel,
} from "../../rpc/compression.ts";
import { releaseConnectionCredit } from "../../rpc/flow-control.ts";
import { recordPeerResponse, startProbingPeer } from "../monitoring/stalls/connectivity-probes.ts";
import {
  handleEpochAnnouncement,
  handleVoteResponse,
  noteConnectionChange,
} from "../replication/votes/votes.ts";
import { handleRecordsResponse } from "../records/reconcile-logs.ts";
import { hasFullAccess } from "../cluster/auth/read-authorisation.ts";
import { decodeFrame, isResponse } from "../../core/wire/messages/frame-codec.ts";
import type { Response, Notification, RequestId } from "../../core/wire/messages/message-types.ts";
import { exceedsGossipFanout } from "../../gossip/peer-table.ts";

export function handleConnectionClosed(node: NodeState, conn: ConnId): void {
  const connection = node.connections.conns.get(conn);
  invalidatePeerVersions(node, connection?.address);
  if (connection?.side === "dialled" && (!connection.open || connection.calls.size > 0))
    startProbingPeer(node, connection.address);
  const tags = handleConnClosed(node.connections, conn, node.now.mono);
  releaseConnectionCredit(node.serving.credit, conn);
  dropSubscriptions(node, conn);
  closeWatchSession(node, conn);
  noteConnectionChange(node);
  forgetUploader(node, conn, tags);
}

function handleReset(node: NodeState, conn: ConnId, id: RequestId): void {
  forgetUploader(node, conn, resetConn(node.connections, conn));
  sendRpcMessage(node.connections, conn, { kind: "response", id, response: { type: "Reset" } }, node.effects);
}

/** @param tags  our requests that the connection has left unanswered */
function forgetUploader(node: NodeState, conn: ConnId, tags: readonly RequestTag[]): void {
  discardPushedIndex(node.downloads, conn);
  const images = removeClientWatches(node.receipts, conn, node.now.mono);
  for (const tag of tags) handleRequestFailure(node, tag, "lost");
  for (const download of node.downloads.running.values()) {
    if (images.includes(download.pending.image)) {
      // Force a new gossip message about this download's progress, because it also tells peers whether a client is
      // still supplying blocks.
      download.announcements.announcedMask = null;
      gossipProgress(node, download);
      runScheduler(node, (view) => handleSourcesChanged(download, view));
    }
  }
  if (images.length > 0) trackOrphanedDownloads(node);
}

/** Closes surplus idle connections. They are forgotten at once, so that no request is sent on a closing connection. */
export function closeIdleConnections(node: NodeState): void {
  // A small cluster can afford frequent pings, which reveal a dead peer before the next change needs it.
  const relaxKeepalive = (conn: ConnId): void => {
    if (exceedsGossipFanout(node.gossip.view)) node.effects.push({ kind: "relax_keepalive", conn });
  };
  const isFollowed = (conn: ConnId): boolean =>
    [...node.downloads.subscriptions.outgoing.values()].some((each) => each.conn === conn);
  for (const conn of takeIdleConnections(node.connections, isFollowed, relaxKeepalive)) {
    node.effects.push({ kind: "close", conn });
    handleConnectionClosed(node, conn);
  }
}

export function handleFrame(node: NodeState, conn: ConnId, bytes: Uint8Array): void {
  // Ignore frames during shutdown, because the server may already have reported that no work is in flight.
  if (node.runtime.phase !== "running" || !isConnOpen(node.connections, conn)) return;
  // Drop unsolicited responses without decoding them, which could be as expensive as decoding an index.
  if (isResponse(bytes) && !awaitsResponse(node.connections, conn)) return;
  const decoded = decodeFrame(bytes);
  if (!decoded.ok) {
    logEvent(node, "frame_refused", { code: decoded.code, detail: decoded.detail });
    countMalformedFrame(node.connections, conn, node.effects);
    if (decoded.about?.kind === "request") {
      const response: Response = { type: "Error", text: decoded.code };
      sendRpcMessage(
        node.connections,
        conn,
        { kind: "response", id: decoded.about.id, response },
        node.effects,
      );
      return;
    }
    const tag = decoded.about === null ? null : completeRpcRequest(node.connections, conn, decoded.about.id);
    const address = node.connections.conns.get(conn)?.address;
    if (tag?.kind === "listing" && address !== undefined)
      reportInvalidListing(node, baseOfKey(tag.key), { address, code: decoded.code });
    if (tag !== null) handleRequestFailure(node, tag, "refused");
    return;
  }
  const { message } = decoded;
  switch (message.kind) {
    case "request":
      if (message.request.type === "Reset") return handleReset(node, conn, message.id);
      recordRequestArrival(node.connections, conn, message.id, node.now.mono);
      return handleRequest(node, conn, message.id, message.request);
    case "response": {
      recordPeerResponse(node, conn, bytes.length);
      recordResponseTime(node.connections, conn, message.id, node.now.mono);
      const policy = responsePolicyOf(node);
      return routeResponse(
        node,
        receiveResponse(node.connections, conn, message, policy, node.now.mono, node.effects),
      );
    }
    case "notification":
      return handleNotification(node, conn, message.notification);
    default:
      return unreachable(message);
  }
}

/** Passes a response, or the failure to decompress it, to the module that sent the request. */
export function routeResponse(node: NodeState, outcome: ResponseOutcome): void {
  if (outcome.kind === "none" || node.runtime.phase !== "running") return;
  const { conn } = outcome;
  const tag = completeRpcRequest(node.connections, conn, outcome.id);
  if (tag === null) return;
  if (outcome.kind === "failed") {
    if (outcome.code === "bad_compression") {
      logEvent(node, "frame_refused", { code: outcome.code, detail: outcome.detail });
      countMalformedFrame(node.connections, conn, node.effects);
    }
    return handleRequestFailure(node, tag, "lost");
  }
  if (tag.kind === "listing") handleListingResponse(node, tag.key, outcome.response);
  else if (tag.kind === "legacy_push") handleLegacyPushResponse(node, conn, tag, outcome.response);
  else if (tag.kind === "vote") handleVoteResponse(node, tag, outcome.response);
  else if (tag.kind === "records") handleRecordsResponse(node, tag.reconciliation, outcome.response);
  else if (tag.kind === "times") handleTimesResponse(node, tag, outcome.response);
  else handleSourceResponse(node, tag, outcome);
}

function handleNotification(node: NodeState, conn: ConnId, notification: Notification): void {
  if (notification.type === "Compression") return setSendLevel(node.connections, conn, notification.level);
  if (notification.type === "Follow") {
    if (!hasFullAccess(node, proofOf(node.connections, conn))) return; // clients of a closed cluster may not subscribe
    handleFollow(node, conn, notification);
    return queueAnnouncedVersion(node, conn, notification);
  }
  if (notification.type === "Epoch" && hasFullAccess(node, proofOf(node.connections, conn)))
    return handleEpochAnnouncement(node, conn, notification);
  if (notification.type === "Index") return handlePushedIndex(node, conn, notification);
  if (notification.type === "Unfollow") return handleUnfollow(node, conn, notification.number);
  if (notification.type === "Have") {
    const subscription = findSubscription(node, conn, notification.number);
    if (subscription === null) return;
    const { download, address } = subscription;
    return runScheduler(node, (view) => handleBlockAnnouncement(download, address, notification, view));
  }
  if (notification.type !== "PublishImage") return;
  const { image, part } = notification;
  if (!declareImage(node.receipts, conn, image, node.config.limits, part)) {
    logEvent(node, "frame_refused", {
      code: "too_many_watches",
      detail: "too many uploads on one connection",
    });
    node.effects.push({ kind: "close", conn });
    return;
  }
  for (const download of [...node.downloads.running.values(), ...node.downloads.early.values()]) {
    if (download.pending.image !== notification.image) continue;
    runScheduler(node, (view) => handleSourcesChanged(download, view));
  }
}

export function handleRequestFailure(node: NodeState, tag: RequestTag, cause: "refused" | "lost"): void {
  if (tag.kind === "listing") retryListingRequest(node, tag.key);
  else if (tag.kind === "vote") handleVoteResponse(node, tag, null);
  else if (tag.kind === "records") handleRecordsResponse(node, tag.reconciliation, null);
  else if (tag.kind === "times") handleTimesResponse(node, tag, null);
  else if (tag.kind !== "legacy_push") handleSourceFailure(node, tag, cause);
}
