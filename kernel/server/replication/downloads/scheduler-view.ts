/** Builds the block scheduler's view of this server: the candidate sources of a download, and its request limits. */
import { type Feature, supportsFeature } from "../../../core/features/feature.ts";
import type { Limits } from "../../../boundary/config.ts";
import type { Download, DownloadContext } from "../../../block-scheduling/download-state.ts";
import { fitsIndexBudget } from "../../../block-scheduling/index-memory-budget.ts";
import type { BlockSourceId } from "../../../block-scheduling/blocks/block-states.ts";
import type { SourceCandidate } from "../../../block-scheduling/sources/source-selection.ts";
import { mayRevealPath } from "../../cluster/auth/read-authorisation.ts";
import { mustHoldBeforeCommit, hookStateForCommit } from "../../releases/hooks/persistent-state.ts";
import {
  type Peer,
  type PeerListEntry,
  exceedsGossipFanout,
  mayServePath,
  peersOf,
  unresponsiveAddressesOf,
  peerAt,
} from "../../../gossip/peer-table.ts";
import { activePeersOf } from "../../../gossip/peer-activity.ts";
import type { Address, ConnId, ImageId, VPath } from "../../../core/model/ids.ts";
import { sample, sampleMatching } from "../../../core/base/prng.ts";
import { isUploader, assignedShareOf, clientsServing } from "../../state/replication/receipts.ts";
import { awaitsFirstVoters } from "../../state/replication/votes.ts";
import { linkSpeedOf, receivedRatioOf } from "../../../rpc/compression.ts";
import { isConnOpen, mayDial, connSupports } from "../../../rpc/connections.ts";
import { MASK_INDEX, MASK_WHOLE } from "../../../core/wire/packets/packet-codec.ts";
import { allPeersSupportNonUtf8 } from "../../cluster/membership/version-detection.ts";
import type { NodeState } from "../../state/node-state.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { isHookStateLoaded } from "../../state/releases/hooks.ts";

/**
 * Builds the block scheduler's view of the server. Under a bandwidth limit, `blocks` caps the download's in-flight
 * blocks.
 */
export function schedulerView(node: NodeState, blocks = 0): DownloadContext {
  return {
    limits: node.config.settings.downloadRate === null ? fetchLimits(node) : pacedLimits(node, blocks),
    now: node.now.mono,
    wall: node.now.wall,
    prng: node.runtime.prng,
    features: node.config.features,
    out: [],
    isLargeCluster: exceedsGossipFanout(node.gossip.view),
    candidates: (download) => candidatesFor(node, download),
    supportsNonUtf8Names: () => allPeersSupportNonUtf8(node),
    supports: (holder, feature) => sourceSupports(node, holder, feature),
    compressionRatioOf: (holder) => receivedRatioOf(node.connections, connOf(node, holder)),
    linkSpeedOf: (holder, kind) =>
      node.config.settings.downloadRate === null
        ? linkSpeedOf(node.connections, connOf(node, holder), kind)
        : null,
    hasIndexMemory: () => fitsIndexBudget(node.downloads.running.values(), node.config.limits),
    waitsForVoters: ({ directory }) => awaitsFirstVoters(node.votes, directory.key),
    waitsForCheck: (download) => mustHoldBeforeCommit(node, download),
    replacesRelease: ({ path }) => getEntry(node.catalog, path).committed?.release !== undefined,
    waitsForHookState: ({ path }) => !isHookStateLoaded(node, path),
    hookStateOf: (download) => hookStateForCommit(node, download),
  };
}

/**
 * Divides the global limit on in-flight blocks among the running downloads. Clients may upload hundreds of images at
 * once, and received blocks stay in memory while the disk is busy. The number of outstanding network and disk requests
 * is an upper bound on the total in flight.
 */
function fetchLimits({
  config: { limits },
  downloads: { running },
  connections,
  runtime,
}: NodeState): Limits {
  const share = Math.max(1, Math.floor(limits.blocksOfAllMax / Math.max(1, running.size)));
  if (connections.calls + runtime.operations.waiting.size >= limits.blocksOfAllMax)
    return capInFlight(limits, share);
  return share < limits.longInflightMax ? { ...limits, longInflightMax: share } : limits;
}

function capInFlight(limits: Limits, blocks: number): Limits {
  return {
    ...limits,
    blocksInflightMax: Math.min(limits.blocksInflightMax, blocks),
    longInflightMax: Math.min(limits.longInflightMax, blocks),
    blocksTogether: 1,
  };
}

/**
 * Returns the block scheduler's limits when `download-rate` is set, so that downloads take turns to request blocks (see
 * `bandwidth-limits.ts`).
 */
function pacedLimits(node: NodeState, blocks: number): Limits {
  node.downloads.pacing.isDue = true;
  return capInFlight(fetchLimits(node), blocks);
}

/**
 * Returns a download's candidate sources: holders of the image first, then servers that may have it. Up to `sourcesMax`
 * are sampled on each call. A client that announced the image without uploading it is used only as a last resort, or
 * any client could occupy all the slots.
 */
function candidatesFor(node: NodeState, download: Download): readonly SourceCandidate[] {
  const { path, pending } = download;
  const { image } = pending;
  const mayBeConfigured = mayServePath(path);
  const mayContact = ({ address }: Peer | PeerListEntry): boolean =>
    mayDial(node.connections, address, node.now.mono);
  const has = (peer: Peer): boolean => (maskAt(peer, path, image) ?? 0) > 0;
  const isSubscribed = ({ address }: Peer | PeerListEntry): boolean => download.neighbours.all.has(address);
  const known = activePeersOf(
    node.gossip.view,
    (peer) => has(peer) && mayBeConfigured(peer) && mayContact(peer) && !isSubscribed(peer),
  );
  const { sourcesMax } = node.config.limits;
  const connected = clientsServing(node.receipts, image).filter(
    (conn) => isConnOpen(node.connections, conn) && mayRevealPath(node, conn, path),
  );
  const uploaders = connected
    .filter((conn) => isUploader(node.receipts, conn, image))
    .slice(0, sourcesMax / 2);
  const hasNoOtherSource = uploaders.length === 0 && known.length === 0 && download.neighbours.all.size === 0;
  const clients = (hasNoOtherSource ? sample(node.runtime.prng, connected, sourcesMax / 2) : uploaders).map(
    (conn): SourceCandidate => ({
      holder: `conn:${conn}`,
      client: true,
      mask: hasNoOtherSource ? null : MASK_WHOLE,
      connected: true,
      announces: false,
      part: assignedShareOf(node.receipts, conn, image),
    }),
  );
  const neighbours = [...download.neighbours.all].map(
    ([holder, { hasWholeImage, hasIndex }]): SourceCandidate => {
      const peer = peerAt(node.gossip.view, holder as Address);
      const gossipedMask = peer === null ? null : maskAt(peer, path, image);
      const mask = hasWholeImage ? MASK_WHOLE : (gossipedMask ?? (hasIndex ? MASK_INDEX : null));
      return { holder, client: false, mask, connected: true, announces: true, part: null };
    },
  );
  const holders = sample(node.runtime.prng, known, sourcesMax);
  // A probe of a random peer costs a new connection. While a large cluster is busy, the holders' notifications are merely late.
  const mayDialToProbe =
    !exceedsGossipFanout(node.gossip.view) ||
    node.now.mono - download.progress.lastProgressAt >= node.config.limits.requestMs;
  // Also try listed peers from which we have never received gossip. If no peer lists this server yet, it receives no
  // gossip at all.
  const unknown = sampleMatching<Peer | PeerListEntry>(
    node.runtime.prng,
    [...peersOf(node.gossip.view), ...unresponsiveAddressesOf(node.gossip.view)],
    Math.max(1, sourcesMax - clients.length - holders.length),
    (each) =>
      mayContact(each) &&
      (mayDialToProbe || node.connections.dialled.has(each.address)) &&
      !isSubscribed(each) &&
      (!("machine" in each) || (mayBeConfigured(each) && !has(each))),
  );
  const others = [...holders, ...unknown].map((each): SourceCandidate => {
    const mask = "machine" in each ? maskAt(each, path, image) : null;
    const connected = node.connections.dialled.has(each.address);
    const announces = "machine" in each && supportsFeature(each, "follow");
    return { holder: each.address, client: false, mask, connected, announces, part: null };
  });
  return [...clients, ...neighbours, ...others];
}

function maskAt(peer: Peer, path: VPath, image: ImageId): number | null {
  if (peer.complete.get(path) === image) return MASK_WHOLE;
  const progress = peer.inProgress.get(path);
  return progress?.image === image ? progress.mask : null;
}

/** Returns the connection to a block source: inbound for a client, outbound for a server. */
export function connOf({ connections }: NodeState, holder: BlockSourceId): ConnId | null {
  if (holder.startsWith("conn:")) return Number(holder.slice(5)) as ConnId;
  return connections.dialled.get(holder as Address) ?? null;
}

function sourceSupports(node: NodeState, holder: BlockSourceId, feature: Feature): boolean {
  const conn = connOf(node, holder);
  return conn !== null && connSupports(node.connections, conn, feature);
}
