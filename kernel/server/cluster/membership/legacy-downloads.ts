/**
 * Tracks the downloads of 0.6.12 peers, and notifies those peers of images that this server no longer has.
 *
 * 0.6.12 cannot cancel a download, and rejects every other upload to the path while one runs. The cluster may drop the
 * image because of a stopped release, a failed canary, a refused check or a newer upload. The peer then gives up only
 * when it has received no block for two minutes and the latest packet of every other server lists the image as deleted
 * or stalled. Otherwise it keeps trying for an hour.
 *
 * The list of deleted images is derived from the peer's downloads, not from our own history, so it is also correct
 * after a restart and on a server that never had the image. `legacy-push.ts` updates the peer once its download has
 * ended.
 */
import { setNewest } from "../../../core/base/bounded-map.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { directoryAt } from "../../../boundary/config.ts";
import type { LocalGossipState } from "../../../gossip/rounds.ts";
import { type Peer, peerAt } from "../../../gossip/peer-table.ts";
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import { imageFor } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { LegacyDownload } from "../../state/cluster/membership.ts";

/**
 * How long we remember a 0.6.12 peer's download after the peer last reported it. This equals the time for which 0.6.12
 * ignores a listing digest that it has already compared.
 */
const TRACKING_MS = 300_000;
export const TRACKED_MAX = 1_024;
/**
 * When a peer counts as stuck. 0.6.12 gives up after 120 s, unless a server is down or another 0.6.12 omits the image.
 */
const STUCK_AFTER_MS = 150_000;

/** Returns true if the peer offers no protocol features, in which case we treat it as 0.6.12. */
export function isLegacyPeer({ features }: Peer): boolean {
  return features === null || features.length === 0;
}

/**
 * Records that a 0.6.12 peer reports a running download. Newer peers are not tracked, because they can cancel their
 * downloads.
 */
export function trackLegacyDownload(node: NodeState, peer: Peer, path: VPath, image: ImageId): void {
  if (!isLegacyPeer(peer) || directoryAt(node.config, path) === undefined) return;
  const { address } = peer;
  const { mono } = node.now;
  const key = `${address} ${path}`;
  const fresh = { address, path, image, seenAt: mono, droppedAt: null, pushAt: mono, pushed: null };
  const tracked: LegacyDownload = node.membership.legacyDownloads.get(key) ?? fresh;
  if (tracked.image !== image) tracked.droppedAt = null;
  if (tracked.pushed?.image !== image) tracked.pushed = null;
  tracked.image = image;
  tracked.seenAt = mono;
  setNewest(node.membership.legacyDownloads, key, tracked, TRACKED_MAX);
}

/**
 * Expires tracked downloads and notes which images we no longer have. Must run before each gossip round's packets are
 * built.
 */
export function updateLegacyDownloads(node: NodeState): void {
  for (const [key, tracked] of node.membership.legacyDownloads) {
    const peer = peerAt(node.gossip.view, tracked.address);
    const isExpired = node.now.mono - tracked.seenAt >= TRACKING_MS;
    if (
      isExpired ||
      peer === null ||
      !isLegacyPeer(peer) ||
      directoryAt(node.config, tracked.path) === undefined
    )
      node.membership.legacyDownloads.delete(key);
    else if (hasImage(node, tracked.path, tracked.image)) tracked.droppedAt = null;
    else tracked.droppedAt ??= node.now.mono;
  }
}

/** Returns the images that gossip and `/deleted/` report as deleted, excluding any that have been uploaded again. */
export function deletedImages(node: NodeState): Pick<LocalGossipState, "awaited" | "awaiting" | "deleted"> {
  const dropped = droppedDownloads(node).filter(({ path, image }) => !hasImage(node, path, image));
  const awaited = new Map(dropped.map(({ path, image }) => [`${path} ${image}`, [path, image] as const]));
  const deleted = node.gossip.deleted
    .filter(({ path, image }) => !awaited.has(`${path} ${image}`) && !hasImage(node, path, image))
    .map(({ path, image }) => [path, image] as const);
  const awaiting = new Set<Peer>();
  for (const tracked of dropped) {
    const peer = peerAt(node.gossip.view, tracked.address);
    if (peer?.inProgress.get(tracked.path)?.image === tracked.image) awaiting.add(peer);
  }
  return { awaited: [...awaited.values()], awaiting: [...awaiting], deleted };
}

/**
 * Returns true if a 0.6.12 peer is stuck downloading a dropped image. Only serving it the blocks can then unblock the
 * peer.
 */
export function isLegacyPeerStuckOn(node: NodeState, path: VPath, image: ImageId): boolean {
  return droppedDownloads(node).some(
    (tracked) =>
      tracked.path === path &&
      tracked.image === image &&
      tracked.seenAt - (tracked.droppedAt ?? Infinity) >= STUCK_AFTER_MS,
  );
}

function droppedDownloads({ membership }: NodeState): readonly LegacyDownload[] {
  return [...membership.legacyDownloads.values()].filter(({ droppedAt }) => droppedAt !== null);
}

/** Returns true if this server is downloading the image, or has an intact copy at the path. */
function hasImage(node: NodeState, path: VPath, image: ImageId): boolean {
  return getEntry(node.catalog, path).pending?.image === image || imageFor(node, path, "supply") === image;
}
