/**
 * Block subscriptions: servers that download the same image notify each other of the blocks that they have.
 *
 *   Follow (to each neighbour) -> Have (all blocks so far) -> Have (new blocks) ... -> Have (whole)
 *                              \-> Unfollow, when the download ends
 *
 * Announcements are not trusted. If a server fails to supply a block that it announced, the block counts as missing
 * there and we back off from that server briefly.
 */
import { speaksFeature } from "../features/feature.ts";
import { canaryOf } from "../canary/plans.ts";
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { announcements } from "../fetch/announcing.ts";
import { newNeighbour, removeNeighbour } from "../fetch/neighbours.ts";
import type { Download } from "../fetch/state.ts";
import { around, setPart } from "../fetch/zones.ts";
import { isPeersHost, peersFor } from "../gossip/view.ts";
import type { Address, ConnId, ImageId } from "../ids.ts";
import { CREDIT_SHARED_MAX } from "../rpc/credit.ts";
import { connectionTo, isOpen, send, speaks } from "../rpc/links.ts";
import { BLOCKS_ASKED_MAX } from "../wire/limits.ts";
import type { Have, Notification } from "../wire/message.ts";
import { downloadInto } from "./state.ts";
import type { NodeState } from "../node/state.ts";

/** Maximum number of images that one connection may subscribe to. */
const FOLLOWED_MAX = 64;
/** Maximum size of the block bitmap in one message, which covers half a million blocks. */
const BITS_BYTES_MAX = 64 * 1024;
/** The announcement of a server that has the index but no blocks yet. */
const INDEX_ONLY: Have = { kind: "bits", from: 0, bits: new Uint8Array(0) };

/** Subscribes to new neighbours. If a connection is not open yet, its `Follow` message is sent when it opens. */
export function followNeighbours(node: NodeState, download: Download): void {
  if (!node.config.features.includes("follow")) return;
  const { path, pending: promised, neighbours } = download;
  const members = peersFor(node.gossip.view, path).filter((peer) => speaksFeature(peer, "follow"));
  const self = { machine: node.config.machine, zone: node.config.settings.zone };
  const { near, far, part } = around(self, members, promised.image);
  setPart(download.crossZone, part);
  for (const peer of [...near, ...far]) {
    const { address } = peer;
    if (neighbours.all.has(address)) continue;
    const conn = connectionTo(node.connections, address, node.now.mono, node.effects);
    if (conn === null || (isOpen(node.connections, conn) && !speaks(node.connections, conn, "follow"))) continue;
    const number = node.downloads.subscriptions.nextNumber;
    node.downloads.subscriptions.nextNumber += 1;
    const { image, stage } = promised;
    node.downloads.subscriptions.outgoing.set(number, { conn, address, path, image, stage });
    neighbours.all.set(address, newNeighbour(far.includes(peer)));
    if (isOpen(node.connections, conn)) tell(node, conn, followOf(node, conn, number, download));
  }
}

/**
 * Sends the pending subscriptions when an outbound connection opens, or drops them if the peer lacks the `follow`
 * feature.
 */
export function followingOpened(node: NodeState, conn: ConnId): void {
  if (!speaks(node.connections, conn, "follow")) return followingClosed(node, conn);
  for (const [number, { conn: other, path, stage }] of node.downloads.subscriptions.outgoing) {
    const download = other === conn ? downloadInto(node.downloads, path, stage) : undefined;
    if (download !== undefined) tell(node, conn, followOf(node, conn, number, download));
  }
}

function followOf(node: NodeState, conn: ConnId, number: number, { path, pending: promised }: Download): Notification {
  const { image, timestamp, signatures } = promised;
  const plan = speaks(node.connections, conn, "canary") ? canaryOf(node, path, promised)?.plan : undefined;
  const canary = plan === undefined ? {} : { canary: plan };
  return { type: "Follow", number, path, image, timestamp, signatures, ...canary };
}

/** Subscribes to neighbours that have become reachable since the download started. */
export function followAgain(node: NodeState, download: Download): void {
  if (download.phase.kind === "blocks" && (download.slots?.count ?? 0) > node.config.limits.followBlocksMin)
    followNeighbours(node, download);
}

function tell(node: NodeState, conn: ConnId, notification: Notification): void {
  send(node.connections, conn, { kind: "notification", notification }, node.effects);
}

/**
 * Handles a peer's subscription to an image: announces the blocks stored so far, and registers the peer for updates.
 */
export function followed(
  node: NodeState,
  conn: ConnId,
  { number, path, image }: Extract<Notification, { type: "Follow" }>,
): void {
  const address = node.connections.conns.get(conn)?.address;
  if (address === undefined || !isPeersHost(node.gossip.view, address) || !speaks(node.connections, conn, "follow"))
    return;
  const { incoming: others } = node.downloads.subscriptions;
  const count = [...others.values()].filter((each) => each.has(conn)).length;
  if (count >= FOLLOWED_MAX) return;
  const isHere =
    getEntry(node.catalog, path).committed?.image === image && !rareAt(node.catalog.sparse, path).isMissing;
  if (isHere) return tell(node, conn, { type: "Have", number, have: { kind: "whole" } });
  const followers = others.get(image) ?? new Map<ConnId, number>();
  followers.set(conn, number);
  others.set(image, followers);
  const download = [node.downloads.running.get(path), node.downloads.early.get(path)].find(
    (each) => each?.pending.image === image,
  );
  if (download === undefined || download.index === null) return;
  const { stored } = download;
  if (stored.every((byte) => byte === 0)) return tell(node, conn, { type: "Have", number, have: INDEX_ONLY });
  for (const have of bitsOf(stored))
    if (have.bits.some((byte) => byte !== 0)) tell(node, conn, { type: "Have", number, have });
}

/** Sends subscribers the full block bitmap. Used when many blocks were stored at once. */
export function tellStored(node: NodeState, { pending: promised, stored }: Download): void {
  for (const [conn, number] of node.downloads.subscriptions.incoming.get(promised.image) ?? [])
    for (const have of bitsOf(stored)) tell(node, conn, { type: "Have", number, have });
}

function* bitsOf(stored: Uint8Array): Generator<Extract<Have, { kind: "bits" }>> {
  for (let at = 0; at < stored.length; at += BITS_BYTES_MAX)
    yield { kind: "bits", from: at * 8, bits: stored.slice(at, at + BITS_BYTES_MAX) };
}

export function unfollowed(node: NodeState, conn: ConnId, number: number): void {
  for (const [image, followers] of node.downloads.subscriptions.incoming) {
    if (followers.get(conn) !== number) continue;
    followers.delete(conn);
    if (followers.size === 0) node.downloads.subscriptions.incoming.delete(image);
  }
}

/** Notifies subscribers that the image's index is now available from this server. */
export function tellIndex(node: NodeState, { pending: promised }: Download): void {
  tellAll(node, promised.image, INDEX_ONLY);
}

/**
 * Looks up the download and the peer address for a subscription number. Returns null if the subscription is unknown.
 */
export function followedFor(
  node: NodeState,
  conn: ConnId,
  number: number,
): { readonly download: Download; readonly address: Address } | null {
  const own = node.downloads.subscriptions.outgoing.get(number);
  const download = own === undefined ? undefined : downloadInto(node.downloads, own.path, own.stage);
  if (own === undefined || own.conn !== conn || download === undefined) return null;
  return { download, address: own.address };
}

/** Announces newly stored blocks to subscribers, and schedules the next announcement. */
export function tellFollowers(node: NodeState): void {
  const { subscriptions: following } = node.downloads;
  const { credit } = node.serving;
  following.announceAt = null;
  const isBusy = credit.shared >= CREDIT_SHARED_MAX || node.serving.isThrottled;
  for (const download of node.downloads.running.values()) {
    const followers = [...(following.incoming.get(download.pending.image) ?? [])];
    const { byFollower: told, nextAt } = announcements(download, followers.length, isBusy, node.now.mono);
    for (const [at, [conn, number]] of followers.entries()) {
      const own = told[at] ?? [];
      for (let from = 0; from < own.length; from += BLOCKS_ASKED_MAX) {
        const have: Have = { kind: "blocks", blocks: own.slice(from, from + BLOCKS_ASKED_MAX) };
        tell(node, conn, { type: "Have", number, have });
      }
    }
    if (nextAt !== null && (following.announceAt === null || nextAt < following.announceAt))
      following.announceAt = nextAt;
  }
}

function tellAll(node: NodeState, image: ImageId, have: Have): void {
  for (const [conn, number] of node.downloads.subscriptions.incoming.get(image) ?? [])
    tell(node, conn, { type: "Have", number, have });
}

/**
 * Ends all subscriptions of a finished download. If `isWhole` is set, subscribers are first notified that the image is
 * complete.
 */
export function endFollowing(
  node: NodeState,
  { path, pending: promised }: Pick<Download, "path" | "pending">,
  isWhole: boolean,
): void {
  const { outgoing: own, incoming: others } = node.downloads.subscriptions;
  if (isWhole) tellAll(node, promised.image, { kind: "whole" });
  others.delete(promised.image);
  for (const [number, each] of own) {
    if (each.path !== path || each.stage !== promised.stage) continue;
    own.delete(number);
    if (isOpen(node.connections, each.conn)) tell(node, each.conn, { type: "Unfollow", number });
  }
}

export function followingClosed(node: NodeState, conn: ConnId): void {
  const { outgoing: own, incoming: others } = node.downloads.subscriptions;
  for (const [number, { conn: other, address, path, stage }] of own) {
    if (other !== conn) continue;
    own.delete(number);
    const download = downloadInto(node.downloads, path, stage);
    if (download !== undefined) removeNeighbour(download.neighbours, address);
  }
  for (const [image, followers] of others)
    if (followers.delete(conn) && followers.size === 0) others.delete(image);
}
