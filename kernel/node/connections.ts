/**
 * Decodes incoming frames and routes each request, response or notification to its module. Also cleans up when a
 * connection closes.
 */
import { unreachable } from "../assert.ts";
import { forgetSentIndex } from "../downloads/state.ts";
import { newsCame } from "../reconcile/offers.ts";
import { baseOfKey } from "../reconcile/state.ts";
import { type NodeState, type Tag, trace } from "./state.ts";
import { haveCame, sourcesChanged } from "../fetch/download.ts";
import type { ConnId } from "../ids.ts";
import { fetchOuts, fetchView, holderAnswered, holderFailed, indexSent } from "../downloads/downloads.ts";
import { watchSources } from "../downloads/lost-sources.ts";
import { request } from "../serving/requests.ts";
import { doubtDialects } from "../peers/dialect.ts";
import { pushAnswered } from "../peers/legacy-push.ts";
import { listingUnreadable } from "../problems/texts.ts";
import { followed, followingClosed, followedFor, unfollowed } from "../downloads/following.ts";
import { connectionEnded, declareImage } from "../receipts/watchers.ts";
import { listingAnswered, listingFailed } from "../reconcile/reconcile.ts";
import { answered, awaitsAnswer, closed, countRefusal, isOpen, proofOf, send } from "../rpc/links.ts";
import { ended } from "../rpc/credit.ts";
import { answerCame, suspect } from "../standstill/lines.ts";
import { seesAll } from "../trust/reading.ts";
import { decodeFrame, isResponse } from "../wire/frame.ts";
import type { Response, Notification } from "../wire/message.ts";

export function connClosed(node: NodeState, conn: ConnId): void {
  const line = node.connections.conns.get(conn);
  doubtDialects(node, line?.address);
  if (line?.side === "dialled" && (!line.open || line.calls.size > 0)) suspect(node, line.address);
  const tags = closed(node.connections, conn, node.now.mono);
  ended(node.serving.credit, conn);
  followingClosed(node, conn);
  forgetSentIndex(node.downloads, conn);
  const { images } = connectionEnded(node.receipts, conn, node.now.mono);
  for (const tag of tags) tagFailed(node, tag, "lost");
  for (const download of node.downloads.running.values()) {
    if (images.includes(download.pending.image)) {
      // Force a progress message, which also tells peers whether a client is still supplying blocks.
      download.announcedMask = null;
      fetchOuts(node, [{ kind: "progress", download }]);
      fetchOuts(node, sourcesChanged(download, fetchView(node)));
    }
  }
  if (images.length > 0) watchSources(node);
}

export function frame(node: NodeState, conn: ConnId, bytes: Uint8Array): void {
  // Ignore frames during shutdown, because the server may already have reported that no work is in flight.
  if (node.runtime.phase !== "running" || !isOpen(node.connections, conn)) return;
  if (isResponse(bytes) && !awaitsAnswer(node.connections, conn)) return; // decoding it could cost as much as an index
  const decoded = decodeFrame(bytes);
  if (!decoded.ok) {
    trace(node, "frame_refused", { code: decoded.code, detail: decoded.detail });
    countRefusal(node.connections, conn, node.effects);
    if (decoded.about?.kind === "request") {
      const response: Response = { type: "Error", text: decoded.code };
      send(node.connections, conn, { kind: "response", id: decoded.about.id, response }, node.effects);
      return;
    }
    const tag = decoded.about === null ? null : answered(node.connections, conn, decoded.about.id);
    const address = node.connections.conns.get(conn)?.address;
    if (tag?.kind === "listing" && address !== undefined)
      listingUnreadable(node, baseOfKey(tag.key), { address, code: decoded.code });
    if (tag !== null) tagFailed(node, tag, "refused");
    return;
  }
  const { message } = decoded;
  switch (message.kind) {
    case "request":
      return request(node, conn, message.id, message.request);
    case "response": {
      answerCame(node, conn, bytes.length);
      const tag = answered(node.connections, conn, message.id);
      if (tag?.kind === "listing") listingAnswered(node, tag.key, message.response);
      else if (tag?.kind === "legacy_push") pushAnswered(node, conn, tag, message.response);
      else if (tag !== null) holderAnswered(node, tag, message.response);
      return;
    }
    case "notification":
      return notified(node, conn, message.notification);
    default:
      return unreachable(message);
  }
}

function notified(node: NodeState, conn: ConnId, notification: Notification): void {
  if (notification.type === "Follow") {
    if (!seesAll(node, proofOf(node.connections, conn))) return; // clients of a closed cluster may not subscribe
    followed(node, conn, notification);
    return newsCame(node, conn, notification);
  }
  if (notification.type === "Index") return indexSent(node, conn, notification);
  if (notification.type === "Unfollow") return unfollowed(node, conn, notification.number);
  if (notification.type === "Have") {
    const { number, have } = notification;
    const known = followedFor(node, conn, number);
    if (known === null) return;
    const outs = haveCame(known.download, known.address, have, fetchView(node));
    return fetchOuts(node, outs);
  }
  if (notification.type !== "PublishImage") return;
  const { image, part } = notification;
  if (!declareImage(node.receipts, conn, image, node.config.limits, part)) {
    trace(node, "frame_refused", { code: "too_many_watches", detail: "too many uploads on one connection" });
    node.effects.push({ kind: "close", conn });
    return;
  }
  for (const download of [...node.downloads.running.values(), ...node.downloads.early.values()]) {
    if (download.pending.image !== notification.image) continue;
    fetchOuts(node, sourcesChanged(download, fetchView(node)));
  }
}

export function tagFailed(node: NodeState, tag: Tag, why: "refused" | "lost"): void {
  if (tag.kind === "listing") listingFailed(node, tag.key);
  else if (tag.kind !== "legacy_push") holderFailed(node, tag, why);
}
