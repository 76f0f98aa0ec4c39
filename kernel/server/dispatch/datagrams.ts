/**
 * Connects gossip to the rest of the server: collects the state to gossip, and routes incoming datagrams to their
 * modules.
 */
import { unreachable } from "../../core/base/assert.ts";
import { basesOf, getEntry, headOf } from "../../reconciliation/catalog.ts";
import type { Event } from "../../boundary/event.ts";
import { type Features, supportsFeature } from "../../core/features/feature.ts";
import { progressMask } from "../../block-scheduling/download-state.ts";
import { setInSyncMessage } from "../../gossip/state.ts";
import { type LocalGossipState, isIdleMessage, sendConfig } from "../../gossip/rounds.ts";
import {
  echoNonce,
  handleEchoedNonces,
  sendChallenge,
  confirmAlias,
  recordUnlistedSender,
  recordUnlistedNonce,
  peerEntryAt,
} from "../../gossip/address-aliases.ts";
import {
  type Peer,
  recordPeerSeen,
  countUndecodable,
  belongsToOtherMachine,
  exceedsGossipFanout,
  peersOf,
  tryReserveConfigSync,
} from "../../gossip/peer-table.ts";
import {
  recordPeerCompletion,
  recordPeerDownload,
  hasNoGossipState,
  replacePeerState,
  endPeerWatch,
  recordPeerWatch,
  pathsWantedByPeers,
} from "../../gossip/peer-activity.ts";
import {
  type Address,
  type ImageId,
  type MachineId,
  type VPath,
  compareVPath,
  levelOf,
  parentOf,
} from "../../core/model/ids.ts";
import { recordPresence } from "../cluster/membership/departures.ts";
import { recordPeerConfig } from "../cluster/membership/missed-config.ts";
import { imageFor } from "../state/path-state.ts";
import { hookReportOf } from "../state/releases/hooks.ts";
import { mayBeAwaited, clientsServing } from "../state/replication/receipts.ts";
import { isInBulkMode } from "../state/replication/bulk-mode.ts";
import { ownDigest } from "../replication/anti-entropy/digests.ts";
import { recordGossipedDigests } from "../replication/anti-entropy/catch-up.ts";
import { handlePeerDigest } from "../replication/anti-entropy/anti-entropy.ts";
import { decodePacketCached } from "../../core/wire/packets/decode-cache.ts";
import {
  type GossipMessage,
  MASK_INDEX,
  MASK_WHOLE,
  decodePacket,
} from "../../core/wire/packets/packet-codec.ts";
import { handleConfigDigest, handleConfigList } from "../cluster/membership/config-lists.ts";
import { notifySourcesChanged } from "../replication/downloads/downloads.ts";
import { forgetPeerVersion } from "../cluster/membership/version-detection.ts";
import { requestIdentity, handleOwnIdDatagram } from "../cluster/membership/verify-machine-id.ts";
import { deletedImages, trackLegacyDownload } from "../cluster/membership/legacy-downloads.ts";
import { handleMachineMoved } from "../cluster/membership/duplicate-ids.ts";
import { handleCanaryMessage } from "../releases/canary/canary.ts";
import { completeMessageOf } from "../releases/hooks/report-results.ts";
import { hasSupplyingClient } from "../replication/downloads/unavailable-blocks.ts";
import {
  forwardReceipt,
  forwardRejection,
  gossipedWatchesOf,
  type PeerHookResults,
} from "../replication/receipts/receipts.ts";
import { isStalled } from "../monitoring/stalls/stalled-downloads.ts";
import { retryRepairsAfterSilence } from "../maintenance/scrub/repairs.ts";
import { notePeerRestart } from "../replication/votes/votes.ts";
import { authenticateDatagram } from "../cluster/auth/incoming-datagrams.ts";
import { type NodeState, logEvent } from "../state/node-state.ts";
import { forgetHolder } from "../maintenance/scrub/missing-paths.ts";
import { handlePeerLogDigest, logDigestFieldOf } from "../records/reconcile-logs.ts";
import { sendGossip } from "../state/network-effects.ts";

/** Maximum number of replies to one packet. This limits amplification, since the sender address may be spoofed. */
const REPLIES_PER_PACKET_MAX = 8;
const NO_FEATURES: Features = [];

/** Returns the image to advertise as complete at a path. Null if there is none, or if a hook, check or repair is pending. */
function completeImageAt(node: NodeState, path: VPath): ImageId | null {
  return imageFor(node, path, "offer") === null ? null : imageFor(node, path, "confirm");
}

/** Returns true if a download has lost its source, or a peer cannot subscribe to blocks and has only gossip to find them. */
function dependsOnGossip({ downloads, gossip }: NodeState): boolean {
  return (
    [...downloads.running.values()].some(({ sourceLostSince }) => sourceLostSince !== null) ||
    peersOf(gossip.view).some((peer) => peer.features !== null && !supportsFeature(peer, "follow"))
  );
}

export function gossipPayloadOf(node: NodeState): LocalGossipState {
  const inProgress = [...node.downloads.running.values()].map(
    (download) =>
      [
        download.path,
        {
          image: download.pending.image,
          mask: progressMask(download),
          source: hasSupplyingClient(node, download),
          stalled: isStalled(node, download),
        },
      ] as const,
  );
  const complete: (readonly [VPath, ImageId])[] = [];
  for (const path of pathsWantedByPeers(node.gossip.view)) {
    const image = completeImageAt(node, path);
    // Omit images whose `after` hook failed, because only a `Complete` message can carry the failure.
    if (image !== null && hookReportOf(node, path, image)?.after !== "failed") complete.push([path, image]);
  }
  return {
    inProgress,
    isProgressUrgent: inProgress.length > 0 && dependsOnGossip(node),
    watching: gossipedWatchesOf(node),
    ...deletedImages(node),
    baseDirs: basesOf(node.catalog).flatMap((base) => {
      const digest = ownDigest(node, base);
      return digest === null ? [] : [[base, digest] as const];
    }),
    complete,
    ...logDigestFieldOf(node),
    ...(node.membership.applied.own && { applied: node.membership.applied.own }),
    configs: node.directories.paths,
    features: node.config.features,
    zone: node.config.settings.zone,
  };
}

export function handleDatagram(node: NodeState, event: Extract<Event, { kind: "datagram" }>): void {
  if (node.runtime.phase !== "running") return;
  const bytes = authenticateDatagram(node, event);
  if (bytes !== null) handlePacket(node, event.from, bytes);
}

function handlePacket(node: NodeState, from: Address, bytes: Uint8Array): void {
  const entry = peerEntryAt(node.gossip.view, from);
  if (entry === null && !node.config.acceptUnlisted) return handleUnlistedPacket(node, from, bytes);
  const address = entry?.address ?? from;
  const decoded = decodePacketCached(bytes, entry?.currentPeer?.machine ?? null, node.directories.digest);
  if (!decoded.ok) {
    countUndecodable(node.gossip.view);
    return;
  }
  const packet = decoded.value;
  if (packet.machine === node.config.machine) {
    handleOwnIdDatagram(node, from);
    return;
  }
  if (entry !== null && belongsToOtherMachine(entry, packet.machine)) return requestIdentity(node, entry);
  if (entry !== null && entry.currentPeer === null) handleMachineMoved(node, entry, packet.machine);
  if (entry !== null) retryRepairsAfterSilence(node, entry.lastSeenAt);
  const peer = entry === null ? null : recordPeerSeen(node.gossip.view, packet.machine, entry, node.now.mono);
  if (entry !== null) recordPresence(node, entry, packet.isStopping === true);
  if (entry !== null && packet.ask !== undefined)
    echoNonce(node.gossip.view, entry, packet.ask, node.effects);
  if (entry !== null && packet.answers !== undefined) handleEchoedNonces(entry, packet.answers);
  if (peer !== null && packet.config !== undefined) handleConfigDigest(node, peer, packet.config);
  // `BaseDirs` without features resets the peer's features, since the peer may now be running a different release.
  if (peer !== null && (packet.message.type === "BaseDirs" || packet.features !== undefined)) {
    if (packet.features === undefined && peer.features?.length !== 0) forgetPeerVersion(node, peer.address);
    peer.features = packet.features ?? NO_FEATURES;
    peer.zone = packet.zone ?? null;
  }
  handleGossipMessage(node, packet.message, address, peer);
  if (peer !== null && packet.yourConfig === null && packet.message.type === "BaseDirs")
    notePeerRestart(node, peer);
  // If the sender has an outdated digest of our configured directories, send it the current list (rate-limited). Do
  // this last, so that the check includes the packet just processed.
  if (
    entry !== null &&
    packet.yourConfig !== node.directories.digest &&
    tryReserveConfigSync(node.gossip.view, entry, node.now.mono)
  )
    sendConfig(
      node.gossip.view,
      node.gossip.rounds,
      entry,
      { configs: node.directories.paths, features: node.config.features, zone: node.config.settings.zone },
      node.now.mono,
      node.runtime.prng,
      node.effects,
    );
}

/**
 * Handles a datagram from an unlisted address. It is dropped, but may prove that the address belongs to a listed peer.
 */
function handleUnlistedPacket(node: NodeState, from: Address, bytes: Uint8Array): void {
  const { config } = node;
  const { view } = node.gossip;
  view.unlisted += 1;
  if (view.unlistedBudget === 0 || bytes.length > config.limits.packetBytesMax) return;
  view.unlistedBudget -= 1;
  const decoded = decodePacket(bytes);
  if (!decoded.ok || decoded.value.machine === config.machine) return;
  const { machine, ask, answers = [] } = decoded.value;
  const entry = confirmAlias(view, answers, from);
  if (entry !== null) {
    logEvent(node, "peer_address_confirmed", { address: entry.address, from });
    if (belongsToOtherMachine(entry, machine)) requestIdentity(node, entry);
    else recordPeerSeen(view, machine, entry, node.now.mono);
    return;
  }
  recordUnlistedSender(view, from, node.now.mono);
  if (ask !== undefined) recordUnlistedNonce(view, ask, node.now.mono);
  const known = view.listed.get(view.peers.get(machine)?.address ?? from);
  if (known !== undefined) sendChallenge(view, known, node.now.mono, node.runtime.prng, node.effects);
}

function handleGossipMessage(
  node: NodeState,
  message: GossipMessage,
  from: Address,
  peer: Peer | null,
): void {
  switch (message.type) {
    case "BaseDirs": {
      recordGossipedDigests(node, from, message.baseDirs);
      handlePeerLogDigest(node, from, message.log);
      if (peer !== null) recordPeerConfig(node, peer.machine, message.applied);
      // Fast path for an idle cluster: the message is identical to the last one that matched our own state, so there is
      // nothing to do.
      if (peer !== null && message === node.gossip.lastMatchingMessage && hasNoGossipState(peer)) return;
      let agrees = isIdleMessage(message) && node.presence.restores.size === 0;
      for (const [base, digest] of message.baseDirs) {
        if (ownDigest(node, base) === digest) {
          forgetHolder(node, base, from);
          continue;
        }
        agrees = false;
        handlePeerDigest(node, base, digest, from);
      }
      if (agrees) setInSyncMessage(node.gossip, message);
      if (peer === null || (isIdleMessage(message) && hasNoGossipState(peer))) return;
      const changed = new Set([
        ...peer.inProgress.keys(),
        ...message.inProgress.keys(),
        ...message.complete.keys(),
      ]);
      const known = peer.complete;
      replacePeerState(node.gossip.view, peer, message);
      for (const [path, { image }] of peer.inProgress) trackLegacyDownload(node, peer, path, image);
      for (const [path, image] of message.complete) {
        // Wait for the peer's `Complete` message, which carries its hook results. Otherwise the client would think that
        // no hooks ran.
        const isEarly = known.get(path) !== image && supportsFeature(peer, "hooks");
        if (isEarly && !exceedsGossipFanout(node.gossip.view)) continue;
        // This list has no timestamps, so only an equal digest shows that the peer has our latest signature.
        const [head, base] = [headOf(getEntry(node.catalog, path)), parentOf(path) ?? path];
        const signed = message.baseDirs.get(base) === ownDigest(node, base) ? head : (head?.first ?? head);
        const isDated = signed !== null && head?.image === image && supportsFeature(peer, "hooks");
        const results = isDated ? { timestamp: signed.timestamp } : {};
        handleComplete(node, peer, path, image, results, false);
      }
      announceWatchedImages(node, peer);
      for (const [path, { image, mask }] of [...peer.inProgress].slice(0, REPLIES_PER_PACKET_MAX))
        if (hasNoSlice(mask)) advertiseCompleteImage(node, peer, path, image);
      return notifySourcesChanged(node, [...changed].toSorted(compareVPath));
    }
    case "Downloading": {
      if (peer === null || levelOf(message.path) < 1) return;
      const { path, image, mask, source } = message;
      recordPeerDownload(node.gossip.view, peer, path, { image, mask, source, stalled: false });
      trackLegacyDownload(node, peer, path, image);
      addWatches(node, path, message.watches);
      if (hasNoSlice(mask)) advertiseCompleteImage(node, peer, path, image);
      return notifySourcesChanged(node, [path]);
    }
    case "Reconcile": {
      for (const [path, machines] of message.watches) if (levelOf(path) > 0) addWatches(node, path, machines);
      return handlePeerDigest(node, message.path, message.digest, from);
    }
    case "Complete": {
      if (peer === null || levelOf(message.path) < 1) return;
      recordPeerCompletion(node.gossip.view, peer, message.path, message.image);
      handleComplete(node, peer, message.path, message.image, message, !supportsFeature(peer, "hooks"));
      return notifySourcesChanged(node, [message.path]);
    }
    case "Refused":
      if (peer !== null && levelOf(message.path) > 0) forwardRejection(node, peer, message);
      return;
    case "Canary":
      if (peer !== null) handleCanaryMessage(node, peer, message);
      return;
    case "CompleteAck":
      if (peer !== null) endPeerWatch(peer, message.path);
      return;
    case "ConfigSync": {
      if (peer !== null) handleConfigList(node, peer, message.paths);
      return;
    }
    default:
      return unreachable(message);
  }
}

function addWatches(node: NodeState, path: VPath, machines: readonly MachineId[]): void {
  for (const machine of machines) recordPeerWatch(node.gossip.view, machine, path);
}

/**
 * Notifies a peer of complete images that its clients are waiting for. A few are sent now, and the rest in later gossip
 * rounds.
 */
function announceWatchedImages(node: NodeState, peer: Peer): void {
  let sent = 0;
  for (const path of [...peer.watching].toSorted(compareVPath)) {
    if (sent === REPLIES_PER_PACKET_MAX) return;
    const image = completeImageAt(node, path);
    if (image === null) continue;
    sent += 1;
    sendGossip(node, peer, completeMessageOf(node, path, image));
  }
}

function hasNoSlice(mask: number): boolean {
  return (mask & ~MASK_INDEX) === 0;
}

/**
 * Notifies a peer that has no blocks yet that this server has all of them, which saves it from probing for a source. A
 * server with only some blocks stays silent. Otherwise all new downloads would crowd onto the first few servers,
 * whereas a large image spreads best when each server has a different part.
 */
function advertiseCompleteImage(node: NodeState, peer: Peer, path: VPath, image: ImageId): void {
  if (completeImageAt(node, path) === image)
    return sendGossip(node, peer, completeMessageOf(node, path, image));
  const download = node.downloads.running.get(path);
  const isWhole = download?.pending.image === image && progressMask(download) === MASK_WHOLE;
  if (!isWhole && imageFor(node, path, "offer") !== image) return;
  const source = clientsServing(node.receipts, image).length > 0;
  sendGossip(node, peer, { type: "Downloading", path, image, mask: MASK_WHOLE, source, watches: [] });
}

function handleComplete(
  node: NodeState,
  peer: Peer,
  path: VPath,
  image: ImageId,
  hookResults: PeerHookResults,
  senderAwaitsAck: boolean,
): void {
  if (levelOf(path) < 1) return;
  // Acknowledge the peer's `Complete` message only if we forwarded it as a receipt. Without an acknowledgement the peer
  // sends it again, by which time it has checked its files or rerun its hook.
  if (!forwardReceipt(node, peer, path, image, hookResults)) return;
  // An acknowledgement ends the watch at the peer, which would then not report the version that the client is waiting for.
  const awaited = node.receipts.paths.has(path) ? headOf(getEntry(node.catalog, path))?.image : undefined;
  if (awaited !== undefined && awaited !== image) return;
  // In a large cluster or in bulk mode, send an acknowledgement only if the peer may think that a client is waiting here.
  if (
    senderAwaitsAck ||
    !(exceedsGossipFanout(node.gossip.view) || isInBulkMode(node)) ||
    mayBeAwaited(node.receipts, path, node.now.mono)
  )
    sendGossip(node, peer, { type: "CompleteAck", path });
}
