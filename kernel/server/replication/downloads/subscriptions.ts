/**
 * Block subscriptions: servers that download the same image notify each other of the blocks that they have.
 *
 *   Follow (to each neighbour) -> Have (all blocks so far) -> Have (new blocks) ... -> Have (whole)
 *                              \-> Unfollow, when the download ends
 *
 * Announcements are not trusted. If a server fails to supply a block that it announced, the block counts as missing
 * there and we back off from that server briefly.
 */
import { supportsFeature } from "../../../core/features/feature.ts";
import { canaryOf } from "../../releases/canary/commit-gate.ts";
import { takeDueAnnouncements } from "../../../block-scheduling/sources/block-announcements.ts";
import { newNeighbour, removeNeighbour } from "../../../block-scheduling/sources/neighbours.ts";
import { type Download, isWorthFollowing } from "../../../block-scheduling/download-state.ts";
import { selectZoneNeighbours, setCrossZoneShare } from "../../../block-scheduling/sources/zones.ts";
import { peersServing } from "../../../gossip/peer-table.ts";
import type { Address, ConnId, ImageId } from "../../../core/model/ids.ts";
import { CREDIT_SHARED_MAX } from "../../../rpc/flow-control.ts";
import { connectionTo, isConnOpen, connSupports } from "../../../rpc/connections.ts";
import { bitmapOf } from "../../../core/index/blocks/block-batch.ts";
import { BLOCKS_PER_REQUEST_MAX } from "../../../core/wire/limits.ts";
import type { BlockAvailability, Notification } from "../../../core/wire/messages/message-types.ts";
import { findDownloadByStage } from "../../state/replication/downloads.ts";
import type { NodeState } from "../../state/node-state.ts";
import { recordsFieldOf } from "../../records/version-records.ts";
import { announceEpoch } from "../../state/replication/epoch-announcements.ts";
import { peerAddressOf, sendNotification } from "../../state/network-effects.ts";
import { versionFor } from "../../state/path-state.ts";
import { mayOffer } from "../../cluster/membership/large-blocks.ts";

/** Maximum number of images that one connection may subscribe to. */
const SUBSCRIPTIONS_MAX = 64;
/** Maximum size of the block bitmap in one message, which covers half a million blocks. */
const BITMAP_BYTES_MAX = 64 * 1024;
/** New blocks are announced as a bitmap if there are at least this many, and the bitmap is shorter than their list. */
const BITMAP_BLOCKS_MIN = 33;
const BITMAP_BYTES_PER_BLOCK_MAX = 4;
/** The announcement of a server that has the index but no blocks yet. */
const INDEX_ONLY: BlockAvailability = { kind: "bits", from: 0, bits: new Uint8Array(0) };

/**
 * Subscribes to the block announcements of new neighbours. If a connection is not open yet, the `Follow` message is
 * sent when it opens.
 */
export function subscribeToNeighbours(node: NodeState, download: Download): void {
  if (!node.config.features.includes("follow")) return;
  const { path, pending, neighbours } = download;
  const members = peersServing(node.gossip.view, path).filter(
    (peer) =>
      supportsFeature(peer, "follow") && (!pending.hasLargeBlocks || supportsFeature(peer, "large-blocks")),
  );
  const self = { machine: node.config.machine, zone: node.config.settings.zone };
  const { index, blocks } = download;
  const bytes = index === null ? 0 : (blocks.length * index.totalBytes) / Math.max(1, index.blockCount);
  const { near, far, part } = selectZoneNeighbours(self, members, bytes);
  setCrossZoneShare(download.crossZone, part);
  for (const peer of [...near, ...far]) {
    const { address } = peer;
    if (neighbours.all.has(address)) continue;
    const conn = connectionTo(node.connections, address, node.now.mono, node.effects);
    if (
      conn === null ||
      (isConnOpen(node.connections, conn) && !connSupports(node.connections, conn, "follow"))
    )
      continue;
    const number = node.downloads.subscriptions.nextNumber++;
    const { image, stage } = pending;
    node.downloads.subscriptions.outgoing.set(number, { conn, address, path, image, stage });
    neighbours.all.set(address, newNeighbour(far.includes(peer)));
    if (isConnOpen(node.connections, conn)) sendFollow(node, conn, number, download);
  }
}

/**
 * Sends the pending subscriptions when an outbound connection opens, or drops them if the peer lacks the `follow`
 * feature.
 */
export function sendPendingSubscriptions(node: NodeState, conn: ConnId): void {
  if (!connSupports(node.connections, conn, "follow")) return dropSubscriptions(node, conn);
  for (const [number, { conn: other, path, stage }] of node.downloads.subscriptions.outgoing) {
    const download = other === conn ? findDownloadByStage(node.downloads, path, stage) : undefined;
    if (download !== undefined) sendFollow(node, conn, number, download);
  }
}

function sendFollow(node: NodeState, conn: ConnId, number: number, { path, pending }: Download): void {
  if (!mayOffer(node, conn, pending)) return; // The peer has been downgraded since its last gossip.
  const { image, timestamp, signatures, hasLargeBlocks } = pending;
  const plan = connSupports(node.connections, conn, "canary")
    ? canaryOf(node, path, pending)?.plan
    : undefined;
  const canary = plan === undefined ? {} : { canary: plan };
  const records = connSupports(node.connections, conn, "records")
    ? recordsFieldOf(node, [[path, pending]])
    : {};
  announceEpoch(node, conn, path);
  sendNotification(node, conn, {
    type: "Follow",
    number,
    path,
    image,
    timestamp,
    signatures,
    ...(hasLargeBlocks && { hasLargeBlocks }),
    ...canary,
    ...records,
  });
}

/** Subscribes to neighbours that have become reachable since the download started. */
export function refreshSubscriptions(node: NodeState, download: Download): void {
  if (download.phase.kind === "blocks" && isWorthFollowing(download, node.config.limits))
    subscribeToNeighbours(node, download);
}

function sendHave(
  node: NodeState,
  conn: ConnId,
  number: number,
  image: ImageId,
  have: BlockAvailability,
): void {
  const advice = node.downloads.compressed.images.has(image) ? ({ isCompressible: true } as const) : {};
  sendNotification(node, conn, { type: "Have", number, have, ...advice });
}

/**
 * Handles a peer's subscription to an image: announces the blocks stored so far, and registers the peer for updates.
 */
export function handleFollow(
  node: NodeState,
  conn: ConnId,
  { number, path, image }: Extract<Notification, { type: "Follow" }>,
): void {
  if (peerAddressOf(node, conn) === null || !connSupports(node.connections, conn, "follow")) return;
  const { incoming } = node.downloads.subscriptions;
  const count = [...incoming.values()].filter((each) => each.has(conn)).length;
  if (count >= SUBSCRIPTIONS_MAX) return;
  const isComplete = versionFor(node, path, "hold")?.image === image;
  if (isComplete) return sendHave(node, conn, number, image, { kind: "whole" });
  const subscribers = incoming.get(image) ?? new Map<ConnId, number>();
  subscribers.set(conn, number);
  incoming.set(image, subscribers);
  const download = [node.downloads.running.get(path), node.downloads.early.get(path)].find(
    (each) => each?.pending.image === image,
  );
  if (download === undefined || download.index === null) return;
  const { stored } = download;
  if (stored.every((byte) => byte === 0)) return sendHave(node, conn, number, image, INDEX_ONLY);
  for (const have of bitmapChunksOf(stored))
    if (have.bits.some((byte) => byte !== 0)) sendHave(node, conn, number, image, have);
}

function* bitmapChunksOf(stored: Uint8Array): Generator<Extract<BlockAvailability, { kind: "bits" }>> {
  for (let at = 0; at < stored.length; at += BITMAP_BYTES_MAX)
    yield { kind: "bits", from: at * 8, bits: stored.slice(at, at + BITMAP_BYTES_MAX) };
}

export function handleUnfollow(node: NodeState, conn: ConnId, number: number): void {
  for (const [image, subscribers] of node.downloads.subscriptions.incoming) {
    if (subscribers.get(conn) !== number) continue;
    subscribers.delete(conn);
    if (subscribers.size === 0) node.downloads.subscriptions.incoming.delete(image);
  }
}

/** Notifies subscribers that the image's index is now available from this server. */
export function announceIndex(node: NodeState, { pending }: Download): void {
  notifySubscribers(node, pending.image, INDEX_ONLY);
}

/**
 * Looks up the download and the peer address for a subscription number. Returns null if the subscription is unknown.
 */
export function findSubscription(
  node: NodeState,
  conn: ConnId,
  number: number,
): { readonly download: Download; readonly address: Address } | null {
  const subscription = node.downloads.subscriptions.outgoing.get(number);
  if (subscription?.conn !== conn) return null;
  const download = findDownloadByStage(node.downloads, subscription.path, subscription.stage);
  return download === undefined ? null : { download, address: subscription.address };
}

/** Announces newly stored blocks to subscribers, and schedules the next announcement. */
export function announceNewBlocks(node: NodeState): void {
  const { subscriptions } = node.downloads;
  const { credit } = node.serving;
  subscriptions.announceAt = null;
  const isBusy = credit.shared >= CREDIT_SHARED_MAX || node.serving.isThrottled;
  for (const download of node.downloads.running.values()) {
    const subscribers = [...(subscriptions.incoming.get(download.pending.image) ?? [])];
    const { byFollower, nextAt } = takeDueAnnouncements(download, subscribers.length, isBusy, node.now.mono);
    for (const [at, [conn, number]] of subscribers.entries())
      for (const have of announcementsOf(byFollower[at] ?? []))
        sendHave(node, conn, number, download.pending.image, have);
    if (nextAt !== null && (subscriptions.announceAt === null || nextAt < subscriptions.announceAt))
      subscriptions.announceAt = nextAt;
  }
}

/** Encodes new blocks as lists, or as one bitmap if they are many and dense, as those of a delta batch are. */
function announcementsOf(blocks: readonly number[]): readonly BlockAvailability[] {
  if (blocks.length >= BITMAP_BLOCKS_MIN) {
    const sorted = blocks.toSorted((a, b) => a - b);
    const from = (sorted[0] ?? 0) & ~7;
    const bytes = ((sorted.at(-1) ?? 0) - from) / 8;
    if (bytes < Math.min(BITMAP_BYTES_MAX, BITMAP_BYTES_PER_BLOCK_MAX * blocks.length))
      return [{ kind: "bits", from, bits: bitmapOf(sorted.map((block) => block - from)) }];
  }
  return Array.from({ length: Math.ceil(blocks.length / BLOCKS_PER_REQUEST_MAX) }, (_, at) => ({
    kind: "blocks",
    blocks: blocks.slice(at * BLOCKS_PER_REQUEST_MAX, (at + 1) * BLOCKS_PER_REQUEST_MAX),
  }));
}

function notifySubscribers(node: NodeState, image: ImageId, have: BlockAvailability): void {
  for (const [conn, number] of node.downloads.subscriptions.incoming.get(image) ?? [])
    sendHave(node, conn, number, image, have);
}

/**
 * Ends all subscriptions of a finished download. If `isWhole` is set, subscribers are first notified that the image is
 * complete.
 */
export function endSubscriptions(
  node: NodeState,
  { path, pending }: Pick<Download, "path" | "pending">,
  isWhole: boolean,
): void {
  const { outgoing, incoming } = node.downloads.subscriptions;
  if (isWhole) notifySubscribers(node, pending.image, { kind: "whole" });
  incoming.delete(pending.image);
  for (const [number, each] of outgoing) {
    if (each.path !== path || each.stage !== pending.stage) continue;
    outgoing.delete(number);
    if (isConnOpen(node.connections, each.conn))
      sendNotification(node, each.conn, { type: "Unfollow", number });
  }
}

export function dropSubscriptions(node: NodeState, conn: ConnId): void {
  const { outgoing, incoming } = node.downloads.subscriptions;
  for (const [number, { conn: other, address, path, stage }] of outgoing) {
    if (other !== conn) continue;
    outgoing.delete(number);
    const download = findDownloadByStage(node.downloads, path, stage);
    if (download !== undefined) removeNeighbour(download.neighbours, address);
  }
  for (const [image, subscribers] of incoming)
    if (subscribers.delete(conn) && subscribers.size === 0) incoming.delete(image);
}
