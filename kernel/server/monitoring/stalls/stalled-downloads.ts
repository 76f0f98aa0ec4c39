/**
 * Detects downloads that make no progress, and determines the cause. Progress is tracked per path, and only received
 * data counts. Unanswered requests, restarted downloads and newer versions do not reset the timer.
 *
 *   download runs -> no new data for minutes -> stalled, with a cause -> an index or block arrives: running again
 */
import { remainingSourceOf } from "../../replication/downloads/orphaned-downloads.ts";
import { hasNoConnectedSource } from "../../replication/downloads/source-availability.ts";
import { type Download, isCopyingLocally } from "../../../block-scheduling/download-state.ts";
import { countSlots } from "../../../block-scheduling/blocks/block-states.ts";
import type { Address, MonoMs, VPath } from "../../../core/model/ids.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { type DiskName, findStalledDisk } from "../../state/monitoring/stalls-disk.ts";
import { connectivityFaultOf } from "./connectivity-probes.ts";
import type { ConnectivityFault, DownloadStallTimers } from "../../state/monitoring/stalls.ts";

/**
 * How long a path is tracked after its download ends. An aborted download is retried after two minutes if a peer still
 * offers it.
 */
const TRACKING_EXPIRY_MS = 180_000;

/** Download phases in which data is expected from peers or a client. */
const REMOTE_PHASES: readonly Download["phase"]["kind"][] = ["asking", "blocks", "waiting"];

/** The reason why a download is stalled. */
export type StallCause =
  | { readonly kind: "disk"; readonly disk: DiskName | null }
  /** A peer has the image, but a network fault makes it unreachable. */
  | { readonly kind: "line"; readonly fault: ConnectivityFault; readonly address: Address }
  /** No server or client has the missing data. */
  | { readonly kind: "gone" }
  | { readonly kind: "unknown" };

/** Updates each download's stall timers once per gossip round. `elapsedMs` is the time since the last check. */
export function updateDownloadStalls(node: NodeState, elapsedMs: number): void {
  const { paths, diskProgress } = node.stalls;
  for (const download of node.downloads.running.values()) {
    const { path, phase } = download;
    const { arrivals } = download.progress;
    const before = paths.get(path);
    const progress: DownloadStallTimers = before ?? {
      arrivals,
      networkStallMs: 0,
      diskStallMs: 0,
      seenAtPeers: null,
      abandoned: null,
      isStalled: false,
      ranAt: node.now.mono,
    };
    if (before === undefined) paths.set(path, progress);
    progress.diskStallMs =
      diskProgress.has(path) || !isAwaitingDisk(download) ? 0 : progress.diskStallMs + elapsedMs;
    const hasNewData = progress.arrivals !== arrivals && arrivals > 0; // a restarted download counts from 0 again
    if (hasNewData || phase.kind === "held") progress.networkStallMs = 0;
    else if (isAwaitingRemote(node, download)) progress.networkStallMs += elapsedMs;
    const { image } = download.pending;
    if (
      progress.networkStallMs > 0 &&
      progress.seenAtPeers !== image &&
      remainingSourceOf(node, download) === "servers"
    )
      progress.seenAtPeers = image;
    progress.arrivals = arrivals;
    progress.ranAt = node.now.mono;
    const wasStalled = progress.isStalled;
    progress.isStalled = isStalled(node, download);
    if (progress.isStalled && !wasStalled) logEvent(node, "download_stalled", { path });
  }
  diskProgress.clear();
  for (const [path, progress] of paths) {
    if (node.downloads.running.has(path)) continue;
    // No download is running here, so keep counting only if it was already stalled. Zero means that all data arrived
    // and the `check` hook rejected the version.
    if (progress.networkStallMs > 0) progress.networkStallMs += elapsedMs;
    if (node.now.mono - progress.ranAt >= TRACKING_EXPIRY_MS) paths.delete(path);
  }
}

/**
 * Returns true if the download is waiting for remote data, and not for the bandwidth limit or a search of the local
 * disk.
 */
function isAwaitingRemote({ downloads: { pacing } }: NodeState, download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "asking") return true;
  if (phase.kind !== "blocks" || download.duplicates.running.size > 0 || isCopyingLocally(download))
    return false;
  return pacing.throttledSince === null || (slots !== null && slots.inFlightBytes > 0);
}

function isAwaitingDisk(download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "blocks")
    return (
      isCopyingLocally(download) ||
      download.duplicates.running.size > 0 ||
      (slots !== null && countSlots(slots, "writing") > 0)
    );
  return !REMOTE_PHASES.includes(phase.kind) && phase.kind !== "held" && phase.kind !== "resting";
}

/**
 * Returns why a download is stalled. Null if it is progressing, or waiting for its client, a canary step or a `check`
 * hook.
 */
export function stallCauseOf(node: NodeState, download: Download, now: MonoMs): StallCause | null {
  const { limits } = node.config;
  const progress = node.stalls.paths.get(download.path);
  if (progress === undefined || download.phase.kind === "held") return null;
  // Look for a disk that has been stalled for half the threshold, because a disk's stall timer starts slightly later
  // than the download's.
  if (progress.diskStallMs >= limits.stillMs)
    return { kind: "disk", disk: findStalledDisk(node.stalls.disks, limits.stillMs / 2) };
  // A retry receives the available files again, which resets the timer, and is abandoned before that can expire.
  const idleMs = Math.min(progress.networkStallMs, now - download.progress.lastProgressAt);
  const hasStalledAgain = progress.abandoned === download.pending.image && idleMs >= limits.abandonMs / 2;
  if (progress.networkStallMs < limits.stillMs && !hasStalledAgain) return null;
  if (!REMOTE_PHASES.includes(download.phase.kind)) return null;
  const holder =
    progress.seenAtPeers === download.pending.image ? "servers" : remainingSourceOf(node, download);
  if (holder === "client") return null;
  if (holder === null) return { kind: "gone" };
  return networkCauseOf(node, download, now) ?? { kind: "unknown" };
}

/** Returns the network fault of a peer that has all or part of the image, if there is one. */
function networkCauseOf(
  node: NodeState,
  { path, pending: { image } }: Download,
  now: MonoMs,
): StallCause | null {
  for (const { address, complete, inProgress } of node.gossip.view.activePeers) {
    // Accept a connectivity fault that has lasted half the stall threshold, because probing starts only after the
    // download stalls.
    const fault = connectivityFaultOf(node, address, now, node.config.limits.stillMs / 2);
    if (fault === null) continue;
    if (complete.get(path) === image || inProgress.get(path)?.image === image)
      return { kind: "line", fault, address };
  }
  return null;
}

/**
 * Returns true if no connected source has the missing blocks, or nothing has arrived for five minutes. `/downloading/`,
 * gossip, the metric and the log event all report this same condition.
 */
export function isStalled(node: NodeState, download: Download): boolean {
  return (
    hasNoConnectedSource(node, download) || stallCauseOf(node, download, node.runtime.clock.mono) !== null
  );
}

/** Remembers an aborted download that was waiting for data, so that its retry is reported if it stalls too. */
export function noteAbortedDownload({ stalls: { paths } }: NodeState, { path, pending }: Download): void {
  const progress = paths.get(path);
  if (progress !== undefined) progress.abandoned = progress.networkStallMs > 0 ? pending.image : null;
}

/** Stops tracking stalls at a path, because its image was committed or is no longer wanted. */
export function clearDownloadStall({ stalls: { paths } }: NodeState, path: VPath): void {
  paths.delete(path);
}
