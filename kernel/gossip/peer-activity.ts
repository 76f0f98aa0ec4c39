/**
 * Tracks the downloads, completed images and watches that each peer has gossiped, and finds peers by that activity.
 *
 * Gossiped activity is untrusted, so it is limited per peer and expires. `peer-table.ts` stores it.
 */
import {
  type ImageId,
  type MachineId,
  type MonoMs,
  type VPath,
  compareVPath,
  levelOf,
} from "../core/model/ids.ts";
import { type BaseDirs, MASK_WHOLE, type GossipedProgress } from "../core/wire/packets/packet-codec.ts";
import { type Peer, type PeerTable, EMPTY_PEER_STATE, setPeerActive } from "./peer-table.ts";

/** Replaces a peer's gossiped state with the contents of a `BaseDirs` message, which is a complete snapshot. */
export function replacePeerState(view: PeerTable, peer: Peer, message: BaseDirs): void {
  const max = view.limits.recordPathsMax;
  const entries = <T>(map: ReadonlyMap<VPath, T>): Iterable<readonly [VPath, T]> =>
    [...map].filter(([path]) => levelOf(path) > 0).slice(0, max);
  const { inProgress, watching, complete, deleted } = message;
  peer.inProgress = inProgress.size === 0 ? EMPTY_PEER_STATE.inProgress : new Map(entries(inProgress));
  peer.complete = complete.size === 0 ? EMPTY_PEER_STATE.complete : new Map(entries(complete));
  peer.watching =
    watching.length === 0
      ? EMPTY_PEER_STATE.watching
      : new Set(watching.filter((path) => levelOf(path) > 0).slice(0, max));
  peer.deleted = deleted.slice(0, max);
  setPeerActive(view, peer, !hasNoGossipState(peer));
}

export function recordPeerDownload(
  view: PeerTable,
  peer: Peer,
  path: VPath,
  progress: GossipedProgress,
): void {
  if (peer.inProgress.size >= view.limits.recordPathsMax) return;
  if (peer.inProgress === EMPTY_PEER_STATE.inProgress) peer.inProgress = new Map();
  peer.inProgress.set(path, progress);
  setPeerActive(view, peer, true);
}

export function recordPeerCompletion(view: PeerTable, peer: Peer, path: VPath, image: ImageId): void {
  peer.inProgress.delete(path);
  if (peer.complete.size >= view.limits.recordPathsMax) return;
  if (peer.complete === EMPTY_PEER_STATE.complete) peer.complete = new Map();
  peer.complete.set(path, image);
  setPeerActive(view, peer, true);
}

export function recordPeerWatch(view: PeerTable, machine: MachineId, path: VPath): void {
  const peer = view.peers.get(machine);
  if (peer === undefined || peer.watching.size >= view.limits.recordPathsMax) return;
  if (peer.watching === EMPTY_PEER_STATE.watching) peer.watching = new Set();
  peer.watching.add(path);
  setPeerActive(view, peer, true);
}

/** Records that a peer no longer watches `path`, because it has received the update it was waiting for. */
export function endPeerWatch(peer: Peer, path: VPath): void {
  peer.watching.delete(path);
}

/** Returns true if we hold no gossiped downloads, watches, completions or deletions for the peer. */
export function hasNoGossipState({ inProgress, watching, complete, deleted }: Peer): boolean {
  return inProgress.size === 0 && watching.size === 0 && complete.size === 0 && deleted.length === 0;
}

/** Drops the gossiped state of peers that have been silent for too long. The peers themselves stay in the table. */
export function expirePeerState(view: PeerTable, now: MonoMs): void {
  for (const [address, at] of view.selfAt) {
    if (now - at >= view.limits.recordExpiryMs) {
      view.selfAt.delete(address);
      view.unidentified = null;
    }
  }
  for (const peer of view.activePeers) {
    if (now - peer.lastSeenAt < view.limits.recordExpiryMs) continue;
    setPeerActive(view, peer, false);
    Object.assign(peer, EMPTY_PEER_STATE);
  }
}

/** Returns the peers that have unexpired gossiped state and match `matches`, sorted by machine ID. */
export function activePeersOf(view: PeerTable, matches: (peer: Peer) => boolean): readonly Peer[] {
  return view.activePeers.filter(matches);
}

/** Returns the peers that are known to watch `path`. */
export function watchersOf(view: PeerTable, path: VPath): readonly Peer[] {
  return activePeersOf(view, (peer) => peer.watching.has(path));
}

/** Returns the peers that are still missing blocks of `image`. */
export function downloadersOf(view: PeerTable, path: VPath, image: ImageId): readonly Peer[] {
  return activePeersOf(view, ({ inProgress }) => {
    const progress = inProgress.get(path);
    return progress?.image === image && progress.mask !== MASK_WHOLE;
  });
}

/** Returns the paths that peers are watching or downloading, sorted so that arrival order does not matter. */
export function pathsWantedByPeers(view: PeerTable): readonly VPath[] {
  const paths = new Set<VPath>();
  for (const { watching, inProgress } of view.activePeers) {
    // Check the size first to avoid iterating over empty collections: most active peers have only advertised complete
    // images.
    if (watching.size > 0) for (const path of watching) paths.add(path);
    if (inProgress.size > 0)
      for (const [path, { mask }] of inProgress) if (mask !== MASK_WHOLE) paths.add(path);
  }
  return [...paths].toSorted(compareVPath);
}
