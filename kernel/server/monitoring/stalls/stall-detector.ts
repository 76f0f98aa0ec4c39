/**
 * Reports disks, connections and downloads that have made no progress for minutes. Each check recomputes the full set
 * of stalls, so a problem clears itself as soon as progress resumes.
 */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { unreachable } from "../../../core/base/assert.ts";
import { formatConnectivityError } from "../../../boundary/status/connectivity-errors.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { Address, OpId, VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import {
  DATABASE,
  recordDiskProgress,
  updateDiskStalls,
  findStalledDisk,
} from "../../state/monitoring/stalls-disk.ts";
import { connectivityFaultOf, runConnectivityProbes } from "./connectivity-probes.ts";
import { type StallCause, stallCauseOf, updateDownloadStalls } from "./stalled-downloads.ts";
import type { ConnectivityFault } from "../../state/monitoring/stalls.ts";
import { describeAddress } from "../../../gossip/peer-table.ts";

/**
 * Maximum time counted per stall check. Checks are a second or two apart, so a longer gap means that this process was
 * paused.
 */
const CHECK_INTERVAL_MAX_MS = 5_000;
/** Time after which an unresponsive disk is reported. Backups freeze a file system for less than this. */
const FROZEN_AFTER_MS = 60_000;
const DOWNLOAD_PREFIX = "download ";

/** Records that a disk request has completed, or that a long request is making progress. */
export function handleDiskProgress(node: NodeState, op: OpId, isFinished: boolean): void {
  recordDiskProgress(node.stalls.disks, op, isFinished);
  const waiting = node.runtime.operations.waiting.get(op);
  if (waiting?.kind === "fetch") node.stalls.diskProgress.add(waiting.path);
}

export function recordFrozenDisks({ stalls }: NodeState, volumes: readonly DiskSpace[]): void {
  stalls.disks.frozen = volumes.flatMap(({ root, isFrozen }) =>
    isFrozen === true ? [root ?? DATABASE] : [],
  );
}

/** Checks disks, connections and downloads for stalls, and updates their problems. Called once per gossip round. */
export function detectStalls(node: NodeState): void {
  const { stalls } = node;
  const elapsedMs = Math.min(node.now.mono - stalls.checkedAt, CHECK_INTERVAL_MAX_MS);
  stalls.checkedAt = node.now.mono;
  updateDiskStalls(stalls.disks, elapsedMs);
  updateDownloadStalls(node, elapsedMs);
  runConnectivityProbes(node);
  const found = new Map<ProblemSubject, string>();
  const stalledDisk = findStalledDisk(stalls.disks, Math.min(FROZEN_AFTER_MS, node.config.limits.stillMs));
  for (const disk of [...stalls.disks.frozen, ...(stalledDisk === null ? [] : [stalledDisk])])
    found.set(
      `frozen disk ${disk}`,
      `the disk has not responded for at least a minute: ${FROZEN_DISK_REMEDY}`,
    );
  for (const address of stalls.probes.keys()) {
    const fault = connectivityFaultOf(node, address, node.now.mono);
    // Do not report a stalled connection to a peer that is already reported as unreachable.
    const isReported =
      node.problems.list.has(`peer ${address}`) || node.membership.explainedSilences.has(address);
    if (fault !== null && !isReported)
      found.set(`connections of ${address}`, describeFault(node, address, fault));
  }
  for (const path of stalls.paths.keys()) {
    if (node.problems.list.has(`damage of ${path}`)) continue; // the damage problem already covers the missing source
    const message = downloadStallMessage(node, path);
    if (message !== null) found.set(`${DOWNLOAD_PREFIX}${path}`, message);
  }
  syncProblems(node, found);
}

function downloadStallMessage(node: NodeState, path: VPath): string | null {
  const download = node.downloads.running.get(path);
  // Keep the existing problem while the download is between an abort and its retry.
  if (download === undefined) return node.stalls.reported.get(`${DOWNLOAD_PREFIX}${path}`) ?? null;
  const cause = stallCauseOf(node, download, node.now.mono);
  return cause === null ? null : `no data has arrived for several minutes: ${describeCause(cause, node)}`;
}

/**
 * Updates the stall problems. A problem that another module reported under the same subject is more specific, so it is
 * kept.
 */
function syncProblems(node: NodeState, found: ReadonlyMap<ProblemSubject, string>): void {
  const { list } = node.problems;
  const { reported } = node.stalls;
  for (const [subject, message] of reported) {
    if (found.has(subject)) continue;
    if (list.get(subject) === message) setProblem(node, subject, null);
    reported.delete(subject);
  }
  for (const [subject, message] of found) {
    const before = list.get(subject);
    if (before === message || (before !== undefined && before !== reported.get(subject))) continue;
    setProblem(node, subject, message);
    reported.set(subject, message);
  }
}

const FROZEN_DISK_REMEDY =
  "check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)";

function describeFault(node: NodeState, address: Address, fault: ConnectivityFault): string {
  const server = describeAddress(node.gossip.view, address);
  if (fault === "closed") return `${server} ${formatConnectivityError("udp_only", address)}`;
  const port = address.slice(address.lastIndexOf(":") + 1);
  return `${server} is reachable over UDP, but ${FAULT_MESSAGES[fault].replace("PORT", `port ${port}`)}`;
}

const FAULT_MESSAGES: { readonly [Each in Exclude<ConnectivityFault, "closed">]: string } = {
  narrow:
    "its large packets are lost over TCP before they reach this server: allow ICMP, or lower the MTU at both ends of the tunnel",
  barred:
    "WebSocket connections to it fail although HTTP works: allow WebSocket on PORT in the proxies and firewalls between the two servers",
};

function describeCause(cause: StallCause, node: NodeState): string {
  switch (cause.kind) {
    case "disk":
      return `the disk of ${cause.disk ?? "this server"} is not responding: ${FROZEN_DISK_REMEDY}`;
    case "line": {
      const networkProblem = node.membership.explainedSilences.has(cause.address)
        ? node.problems.list.get("network")
        : undefined;
      return networkProblem ?? describeFault(node, cause.address, cause.fault);
    }
    case "gone":
      return "no server or client has the remaining data: deploy the version again";
    case "unknown":
      return "the servers that have the version are not sending it: check their problems with `ciruela status`";
    default:
      return unreachable(cause);
  }
}
