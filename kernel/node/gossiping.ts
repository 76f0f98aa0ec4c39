/**
 * Connects gossip to the rest of the server: collects the state to gossip, and routes incoming datagrams to their
 * modules.
 */
import { unreachable } from "../assert.ts";
import { basesOf, getEntry, offered } from "../catalog/catalog.ts";
import type { Event } from "../event.ts";
import { type Features, speaksFeature } from "../features/feature.ts";
import { progressMask } from "../fetch/state.ts";
import { agree } from "../gossip/state.ts";
import { type News, isAtRest, sendConfig, sendTo } from "../gossip/rounds.ts";
import {
  answerPlace,
  answersHeard,
  askPlace,
  confirmOther,
  newcomerHeard,
  numberHeard,
  placeAt,
} from "../gossip/second-address.ts";
import {
  type Peer,
  completeHeard,
  downloadHeard,
  heard,
  undecodableHeard,
  isAnothers,
  isLarge,
  isSilent,
  mayTellConfig,
  replaceRecord,
  watchEnded,
  watchHeard,
  wantedElsewhere,
} from "../gossip/view.ts";
import { type Address, type ImageId, type MachineId, type VPath, compareVPath, levelOf } from "../ids.ts";
import { mayBeAwaited, servers } from "../receipts/watchers.ts";
import { ownDigest } from "../reconcile/digests.ts";
import { heardDigest } from "../reconcile/reconcile.ts";
import { readPacket } from "../wire/packet-memo.ts";
import { type GossipMessage, MASK_INDEX, MASK_WHOLE, decodePacket } from "../wire/packet.ts";
import { configDigestHeard, configListHeard } from "../peers/config-lists.ts";
import { sourcesNews } from "../downloads/downloads.ts";
import { forgetDialect } from "../peers/dialect.ts";
import { askIdentity, ownDatagramHeard } from "../peers/identity.ts";
import { deletedImages, trackDownload } from "../peers/legacy-downloads.ts";
import { machineMoved } from "../peers/twins.ts";
import { canaryHeard } from "../canary/canary.ts";
import { isOwing, reportOf } from "../hooks/owed.ts";
import { completeOf } from "../hooks/telling.ts";
import { hasSupplyingClient } from "../downloads/shortage.ts";
import { forwardReceipt, forwardRefusal, type Said } from "../receipts/receipts.ts";
import { isStalled } from "../standstill/paths.ts";
import { packetOf } from "../trust/incoming.ts";
import { type NodeState, trace } from "./state.ts";

/** Maximum number of replies to one packet. This limits amplification, since the sender address may be spoofed. */
const TOLD_AT_ONCE_MAX = 8;
const NO_FEATURES: Features = [];

/** Returns the image to advertise as complete at a path. Null if there is none, or if its hook is still pending. */
function completeAt(node: NodeState, path: VPath): ImageId | null {
  const image = offered(getEntry(node.catalog, path));
  return image === null || isOwing(node, path, image) ? null : image;
}

export function newsOf(node: NodeState): News {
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
  for (const path of wantedElsewhere(node.gossip.view)) {
    const image = completeAt(node, path);
    // Omit images whose `after` hook failed, because only a `Complete` message can carry the failure.
    if (image !== null && reportOf(node, path, image)?.after !== "failed") complete.push([path, image]);
  }
  return {
    inProgress,
    watching: [...node.receipts.paths.keys()],
    ...deletedImages(node),
    baseDirs: basesOf(node.catalog).flatMap((base) => {
      const digest = ownDigest(node, base);
      return digest === null ? [] : [[base, digest] as const];
    }),
    complete,
    configs: node.directories.paths,
    features: node.config.features,
    zone: node.config.settings.zone,
  };
}

export function datagram(node: NodeState, event: Extract<Event, { kind: "datagram" }>): void {
  if (node.runtime.phase !== "running") return;
  const bytes = packetOf(node, event);
  if (bytes !== null) packetCame(node, event.from, bytes);
}

function packetCame(node: NodeState, from: Address, bytes: Uint8Array): void {
  const place = placeAt(node.gossip.view, from);
  if (place === null && !node.config.acceptUnlisted) return unlisted(node, from, bytes);
  const at = place?.address ?? from;
  const read = readPacket(bytes, place?.currentPeer?.machine ?? null, node.directories.digest);
  if (!read.ok) {
    undecodableHeard(node.gossip.view);
    return;
  }
  const packet = read.value;
  if (packet.machine === node.config.machine) {
    ownDatagramHeard(node, from);
    return;
  }
  if (place !== null && isAnothers(place, packet.machine)) return askIdentity(node, place);
  if (place !== null && place.currentPeer === null) machineMoved(node, place, packet.machine);
  const peer = place === null ? null : heard(node.gossip.view, packet.machine, place, node.now.mono);
  if (place !== null && packet.ask !== undefined) answerPlace(node.gossip.view, place, packet.ask, node.effects);
  if (place !== null && packet.answers !== undefined) answersHeard(place, packet.answers);
  if (peer !== null && packet.config !== undefined) configDigestHeard(node, peer, packet.config);
  // A packet without features resets the peer's features, since the peer may now be running a different release.
  if (peer !== null && packet.message.type === "BaseDirs") {
    if (packet.features === undefined && peer.features?.length !== 0) forgetDialect(node, peer.address);
    peer.features = packet.features ?? NO_FEATURES;
    peer.zone = packet.zone ?? null;
  }
  gossiped(node, packet.message, at, peer);
  // The sender has an outdated digest of our configuration, so send it ours (rate-limited). This comes last, to reflect
  // the packet just processed.
  if (
    place !== null &&
    packet.yourConfig !== node.directories.digest &&
    mayTellConfig(node.gossip.view, place, node.now.mono)
  )
    sendConfig(
      node.gossip.view,
      node.gossip.rounds,
      place,
      node.directories.paths,
      node.now.mono,
      node.runtime.prng,
      node.effects,
    );
}

/**
 * Handles a datagram from an unlisted address. It is dropped, but may prove that the address belongs to a listed peer.
 */
function unlisted(node: NodeState, from: Address, bytes: Uint8Array): void {
  const { config } = node;
  const { view } = node.gossip;
  view.unlisted += 1;
  if (view.unlistedBudget === 0 || bytes.length > config.limits.packetBytesMax) return;
  view.unlistedBudget -= 1;
  const read = decodePacket(bytes);
  if (!read.ok || read.value.machine === config.machine) return;
  const { machine, ask, answers = [] } = read.value;
  const place = confirmOther(view, answers, from);
  if (place !== null) {
    trace(node, "peer_address_confirmed", { address: place.address, from });
    if (isAnothers(place, machine)) askIdentity(node, place);
    else heard(view, machine, place, node.now.mono);
    return;
  }
  newcomerHeard(view, from, node.now.mono);
  if (ask !== undefined) numberHeard(view, ask, node.now.mono);
  const known = view.listed.get(view.peers.get(machine)?.address ?? from);
  if (known !== undefined) askPlace(view, known, node.now.mono, node.runtime.prng, node.effects);
}

function gossiped(node: NodeState, message: GossipMessage, from: Address, peer: Peer | null): void {
  switch (message.type) {
    case "BaseDirs": {
      // Fast path: the usual case in an idle cluster.
      if (peer !== null && message === node.gossip.lastMatchingMessage && isSilent(peer)) return;
      let agrees = isAtRest(message);
      for (const [base, digest] of message.baseDirs) {
        if (ownDigest(node, base) === digest) continue;
        agrees = false;
        heardDigest(node, base, digest, from);
      }
      if (agrees) agree(node.gossip, message);
      if (peer === null || (isAtRest(message) && isSilent(peer))) return;
      const changed = new Set([
        ...peer.inProgress.keys(),
        ...message.inProgress.keys(),
        ...message.complete.keys(),
      ]);
      const known = peer.complete;
      replaceRecord(node.gossip.view, peer, message);
      for (const [path, { image }] of peer.inProgress) trackDownload(node, peer, path, image);
      for (const [path, image] of message.complete) {
        // Wait for the peer's `Complete` message, which carries its hook results. Otherwise the client would think that
        // no hooks ran.
        const isEarly = known.get(path) !== image && speaksFeature(peer, "hooks");
        if (isEarly && !isLarge(node.gossip.view)) continue;
        // Peers repeat this in every round. In a large cluster, acknowledge it only if the peer may think that a client
        // is waiting here.
        if (!isLarge(node.gossip.view) || mayBeAwaited(node.receipts, path, node.now.mono))
          answerComplete(node, peer, path, image, {});
        else forwardReceipt(node, peer, path, image, {});
      }
      tellPresent(node, peer);
      for (const [path, { image, mask }] of [...peer.inProgress].slice(0, TOLD_AT_ONCE_MAX))
        if (hasNoSlice(mask)) offer(node, peer, path, image);
      return sourcesNews(node, [...changed].toSorted(compareVPath));
    }
    case "Downloading": {
      if (peer === null || levelOf(message.path) < 1) return;
      const { path, image, mask, source } = message;
      downloadHeard(node.gossip.view, peer, path, { image, mask, source, stalled: false });
      trackDownload(node, peer, path, image);
      addWatches(node, path, message.watches);
      if (hasNoSlice(mask)) offer(node, peer, path, image);
      return sourcesNews(node, [path]);
    }
    case "Reconcile": {
      for (const [path, machines] of message.watches) if (levelOf(path) > 0) addWatches(node, path, machines);
      return heardDigest(node, message.path, message.digest, from);
    }
    case "Complete": {
      if (peer === null || levelOf(message.path) < 1) return;
      completeHeard(node.gossip.view, peer, message.path, message.image);
      answerComplete(node, peer, message.path, message.image, message);
      return sourcesNews(node, [message.path]);
    }
    case "Refused":
      if (peer !== null && levelOf(message.path) > 0) forwardRefusal(node, peer, message);
      return;
    case "Canary":
      if (peer !== null) canaryHeard(node, peer, message);
      return;
    case "CompleteAck":
      if (peer !== null) watchEnded(peer, message.path);
      return;
    case "ConfigSync": {
      if (peer !== null) configListHeard(node, peer, message.paths);
      return;
    }
    default:
      return unreachable(message);
  }
}

function addWatches(node: NodeState, path: VPath, machines: readonly MachineId[]): void {
  for (const machine of machines) watchHeard(node.gossip.view, machine, path);
}

/**
 * Notifies a peer of complete images that its clients are waiting for. A few are sent now, and the rest in later gossip
 * rounds.
 */
function tellPresent(node: NodeState, peer: Peer): void {
  let told = 0;
  for (const path of [...peer.watching].toSorted(compareVPath)) {
    if (told === TOLD_AT_ONCE_MAX) return;
    const image = completeAt(node, path);
    if (image === null) continue;
    told += 1;
    sendTo(node.gossip.view, peer, completeOf(node, path, image), node.effects);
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
function offer(node: NodeState, peer: Peer, path: VPath, image: ImageId): void {
  if (completeAt(node, path) === image)
    return sendTo(node.gossip.view, peer, completeOf(node, path, image), node.effects);
  const download = node.downloads.running.get(path);
  const isWhole = download?.pending.image === image && progressMask(download) === MASK_WHOLE;
  if (!isWhole && offered(getEntry(node.catalog, path)) !== image) return;
  const source = servers(node.receipts, image).length > 0;
  sendTo(
    node.gossip.view,
    peer,
    { type: "Downloading", path, image, mask: MASK_WHOLE, source, watches: [] },
    node.effects,
  );
}

function answerComplete(node: NodeState, peer: Peer, path: VPath, image: ImageId, said: Said): void {
  if (levelOf(path) < 1) return;
  // Acknowledge only a forwarded receipt. Otherwise the peer repeats its message, by which time it has rerun the hook.
  if (!forwardReceipt(node, peer, path, image, said)) return;
  sendTo(node.gossip.view, peer, { type: "CompleteAck", path }, node.effects);
}
