/**
 * Paths for which nothing comes. Only what has arrived counts: requests that are never answered, downloads that are given up and begin
 * again, and newer versions in their place change nothing.
 *
 *   download runs -> nothing new for minutes -> stalled, with its cause -> an index or a block has come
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

/** A download that was given up is taken up again two minutes later, if another server still offers it. */
const AGAIN_MS = 180_000;

/** In these phases something is to come from other servers or a client. */
const OF_OTHERS: readonly Download["phase"]["kind"][] = ["asking", "blocks", "waiting"];

/** Why nothing comes for a path. */
export type Cause =
  | { readonly kind: "disk"; readonly disk: DiskName | null }
  /** A server has the image, and is not reached. */
  | { readonly kind: "line"; readonly fault: Fault; readonly address: Address }
  /** No server and no client has the rest. */
  | { readonly kind: "gone" }
  | { readonly kind: "unknown" };

/** Once a round. @param ms  since the last look */
export function lookAtPaths(node: NodeState, ms: number): void {
  const { paths, served } = node.standstill;
  for (const download of node.downloads.running.values()) {
    const { path, arrivals, phase } = download;
    const before = paths.get(path);
    const lack: Lack = before ?? {
      arrivals,
      stillMs: 0,
      diskMs: 0,
      atServers: null,
      isStalled: false,
      ranAt: node.now.mono,
    };
    if (before === undefined) paths.set(path, lack);
    lack.diskMs = served.has(path) || !isAtDisk(download) ? 0 : lack.diskMs + ms;
    const hasCome = lack.arrivals !== arrivals && arrivals > 0; // a download that has begun again counts from 0
    if (hasCome || phase.kind === "held") lack.stillMs = 0;
    else if (isAsking(node, download)) lack.stillMs += ms;
    const { image } = download.promised;
    if (lack.stillMs > 0 && lack.atServers !== image && giversOf(node, download) === "servers")
      lack.atServers = image;
    lack.arrivals = arrivals;
    lack.ranAt = node.now.mono;
    const wasStalled = lack.isStalled;
    lack.isStalled = isStalled(node, download);
    if (lack.isStalled && !wasStalled) trace(node, "download_stalled", { path });
  }
  served.clear();
  for (const [path, lack] of paths) {
    if (node.downloads.running.has(path)) continue;
    if (lack.stillMs > 0) lack.stillMs += ms; // else all has come, and a check has refused it
    if (node.now.mono - lack.ranAt >= AGAIN_MS) paths.delete(path);
  }
}

/** Others are to give it something now: not while it waits for the bound of bandwidth, or for what this disk may have. */
function isAsking({ downloads: { pacing } }: NodeState, download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "asking") return true;
  if (phase.kind !== "blocks" || isSearching(download)) return false;
  return pacing.heldSince === null || (slots !== null && slots.onWayBytes > 0);
}

function isAtDisk(download: Download): boolean {
  const { phase, slots } = download;
  if (phase.kind === "blocks")
    return isSearching(download) || (slots !== null && countOf(slots, "writing") > 0);
  return !OF_OTHERS.includes(phase.kind) && phase.kind !== "held" && phase.kind !== "resting";
}

/** For blocks that need not be requested. */
function isSearching({ moved, repeats }: Download): boolean {
  return moved.searching !== null || repeats.running.size > 0;
}

/** Null while something comes, or while its client, a canary release or a check is awaited. */
export function causeFor(node: NodeState, download: Download, now: MonoMs): Cause | null {
  const { limits } = node.config;
  const lack = node.standstill.paths.get(download.path);
  if (lack === undefined || download.phase.kind === "held") return null;
  // Its disk began to be looked at a moment later.
  if (lack.diskMs >= limits.stillMs)
    return { kind: "disk", disk: stillDisk(node.standstill.disks, limits.stillMs / 2) };
  if (lack.stillMs < limits.stillMs || !OF_OTHERS.includes(download.phase.kind)) return null;
  const givers = lack.atServers === download.promised.image ? "servers" : giversOf(node, download);
  if (givers === "client") return null;
  if (givers === null) return { kind: "gone" };
  return lineOf(node, download, now) ?? { kind: "unknown" };
}

/** A server that has some of it, and whose answers do not arrive. */
function lineOf(node: NodeState, { path, promised: { image } }: Download, now: MonoMs): Cause | null {
  for (const { address, complete, inProgress } of node.gossip.view.talking) {
    const fault = faultOf(node, address, now, node.config.limits.stillMs / 2); // it was suspected a moment later
    if (fault === null) continue;
    if (complete.get(path) === image || inProgress.get(path)?.image === image)
      return { kind: "line", fault, address };
  }
  return null;
}

/**
 * No connected source has the missing blocks, or nothing has arrived for five minutes. `/downloading/`, gossip, the metric and the log
 * event all report this one condition.
 */
export function isStalled(node: NodeState, download: Download): boolean {
  return hasNoConnectedSource(node, download) || causeFor(node, download, node.life.clock.mono) !== null;
}

/** The image there has come, or is wanted no more. */
export function forgetLack({ standstill: { paths } }: NodeState, path: VPath): void {
  paths.delete(path);
}
