/**
 * Detects downloads that make no progress, and determines the cause. Progress is tracked per path, and only received
 * data counts. Unanswered requests, restarted downloads and newer versions do not reset the timer.
 *
 *   download runs -> no new data for minutes -> stalled, with a cause -> an index or block arrives: running again
 */
import { giversOf } from "../downloads/lost-sources.ts";
import { hasNoConnectedSource } from "../downloads/stalled.ts";
import type { Download } from "../fetch/state.ts";
import { countOf } from "../fetch/slots.ts";
import type { Address, MonoMs, VPath } from "../ids.ts";
import { type NodeState, trace } from "../node/state.ts";
import { type DiskName, stillDisk } from "./disks.ts";
import { faultOf } from "./lines.ts";
import type { Fault, Lack } from "./state.ts";

/**
 * How long a path is tracked after its download ends. An aborted download is retried after two minutes if a peer still
 * offers it.
 */
const AGAIN_MS = 180_000;

/** Download phases in which data is expected from peers or a client. */
const OF_OTHERS: readonly Download["phase"]["kind"][] = ["asking", "blocks", "waiting"];

/** The reason why a download is stalled. */
export type Cause =
  | { readonly kind: "disk"; readonly disk: DiskName | null }
  /** A peer has the image, but a network fault makes it unreachable. */
  | { readonly kind: "line"; readonly fault: Fault; readonly address: Address }
  /** No server or client has the missing data. */
  | { readonly kind: "gone" }
  | { readonly kind: "unknown" };

/** Updates each download's stall timers once per gossip round. `ms` is the time since the last check. */
export function lookAtPaths(node: NodeState, ms: number): void {
  const { paths, diskProgress: served } = node.stalls;
  for (const download of node.downloads.running.values()) {
    const { path, arrivals, phase } = download;
    const before = paths.get(path);
    const lack: Lack = before ?? {
      arrivals,
      networkStallMs: 0,
      diskStallMs: 0,
      seenAtPeers: null,
      isStalled: false,
      ranAt: node.now.mono,
    };
    if (before === undefined) paths.set(path, lack);
    lack.diskStallMs = served.has(path) || !isAtDisk(download) ? 0 : lack.diskStallMs + ms;
    const hasCome = lack.arrivals !== arrivals && arrivals > 0; // a restarted download counts from 0 again
    if (hasCome || phase.kind === "held") lack.networkStallMs = 0;
    else if (isAsking(node, download)) lack.networkStallMs += ms;
    const { image } = download.pending;
    if (lack.networkStallMs > 0 && lack.seenAtPeers !== image && giversOf(node, download) === "servers")
      lack.seenAtPeers = image;
    lack.arrivals = arrivals;
    lack.ranAt = node.now.mono;
    const wasStalled = lack.isStalled;
    lack.isStalled = isStalled(node, download);
    if (lack.isStalled && !wasStalled) trace(node, "download_stalled", { path });
  }
  served.clear();
  for (const [path, lack] of paths) {
    if (node.downloads.running.has(path)) continue;
    // A stall time of zero means that all data arrived and the `check` hook rejected the version, which is not a stall.
    if (lack.networkStallMs > 0) lack.networkStallMs += ms;
    if (node.now.mono - lack.ranAt >= AGAIN_MS) paths.delete(path);
  }
}

/**
 * Returns true if the download is waiting for remote data, and not for the bandwidth limit or a search of the local
 * disk.
 */
function isAsking({ downloads: { pacing } }: NodeState, download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "asking") return true;
  if (phase.kind !== "blocks" || isSearching(download)) return false;
  return pacing.throttledSince === null || (slots !== null && slots.inFlightBytes > 0);
}

function isAtDisk(download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "blocks")
    return isSearching(download) || (slots !== null && countOf(slots, "writing") > 0);
  return !OF_OTHERS.includes(phase.kind) && phase.kind !== "held" && phase.kind !== "resting";
}

/** Returns true if the download is searching or copying blocks on the local disk, to avoid requesting them. */
function isSearching({ deltaTransfer: moved, duplicates: repeats }: Download): boolean {
  return moved.searching !== null || repeats.running.size > 0;
}

/**
 * Returns why a download is stalled. Null if it is progressing, or waiting for its client, a canary step or a `check`
 * hook.
 */
export function causeFor(node: NodeState, download: Download, now: MonoMs): Cause | null {
  const { limits } = node.config;
  const lack = node.stalls.paths.get(download.path);
  if (lack === undefined || download.phase.kind === "held") return null;
  // Use half the threshold to identify the disk, because its stall timer started slightly later than the download's.
  if (lack.diskStallMs >= limits.stillMs)
    return { kind: "disk", disk: stillDisk(node.stalls.disks, limits.stillMs / 2) };
  if (lack.networkStallMs < limits.stillMs || !OF_OTHERS.includes(download.phase.kind)) return null;
  const givers = lack.seenAtPeers === download.pending.image ? "servers" : giversOf(node, download);
  if (givers === "client") return null;
  if (givers === null) return { kind: "gone" };
  return lineOf(node, download, now) ?? { kind: "unknown" };
}

/** Returns the network fault of a peer that has all or part of the image, if there is one. */
function lineOf(node: NodeState, { path, pending: { image } }: Download, now: MonoMs): Cause | null {
  for (const { address, complete, inProgress } of node.gossip.view.activePeers) {
    // Use half the threshold, because probing started after the download stalled.
    const fault = faultOf(node, address, now, node.config.limits.stillMs / 2);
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
  return hasNoConnectedSource(node, download) || causeFor(node, download, node.runtime.clock.mono) !== null;
}

/** Stops tracking stalls at a path, because its image was committed or is no longer wanted. */
export function forgetLack({ stalls: { paths } }: NodeState, path: VPath): void {
  paths.delete(path);
}
