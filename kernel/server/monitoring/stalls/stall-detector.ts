/**
 * Reports disks, connections and downloads that have made no progress for minutes. Each check recomputes the full set
 * of stalls, so a problem clears itself as soon as progress resumes.
 */
import { isSameProblem, type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { unreachable } from "../../../core/base/assert.ts";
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
  const found = new Map<ProblemSubject, Problem>();
  const stalledDisk = findStalledDisk(stalls.disks, Math.min(FROZEN_AFTER_MS, node.config.limits.stillMs));
  for (const disk of [...stalls.disks.frozen, ...(stalledDisk === null ? [] : [stalledDisk])])
    found.set(`frozen disk ${disk}`, problemOf("disk_frozen", {}));
  for (const address of stalls.probes.keys()) {
    const fault = connectivityFaultOf(node, address, node.now.mono);
    // Do not report a stalled connection to a peer that is already reported as unreachable.
    const isReported =
      node.problems.list.has(`peer ${address}`) || node.membership.explainedSilences.has(address);
    if (fault !== null && !isReported)
      found.set(`connections of ${address}`, faultProblem(node, address, fault));
  }
  for (const path of stalls.paths.keys()) {
    if (node.problems.list.has(`damage of ${path}`)) continue; // the damage problem already covers the missing source
    const problem = downloadStallProblem(node, path);
    if (problem !== null) found.set(`${DOWNLOAD_PREFIX}${path}`, problem);
  }
  syncProblems(node, found);
}

function downloadStallProblem(node: NodeState, path: VPath): Problem | null {
  const download = node.downloads.running.get(path);
  // Keep the existing problem while the download is between an abort and its retry.
  if (download === undefined) return node.stalls.reported.get(`${DOWNLOAD_PREFIX}${path}`) ?? null;
  const cause = stallCauseOf(node, download, node.now.mono);
  return cause === null ? null : problemOfCause(cause, node);
}

/**
 * Updates the stall problems. A problem that another module reported under the same subject is more specific, so it is
 * kept.
 */
function syncProblems(node: NodeState, found: ReadonlyMap<ProblemSubject, Problem>): void {
  const { list } = node.problems;
  const { reported } = node.stalls;
  for (const [subject, problem] of reported) {
    if (found.has(subject)) continue;
    if (isSameProblem(list.get(subject), problem)) setProblem(node, subject, null);
    reported.delete(subject);
  }
  for (const [subject, problem] of found) {
    const before = list.get(subject);
    if (
      isSameProblem(before, problem) ||
      (before !== undefined && !isSameProblem(before, reported.get(subject)))
    )
      continue;
    setProblem(node, subject, problem);
    reported.set(subject, problem);
  }
}

const FAULT_CODES = {
  closed: "peer_udp_only",
  narrow: "large_packets_lost",
  barred: "websocket_blocked",
} as const;

function faultProblem(node: NodeState, address: Address, fault: ConnectivityFault): Problem {
  return problemOf(FAULT_CODES[fault], { server: describeAddress(node.gossip.view, address), address });
}

function problemOfCause(cause: StallCause, node: NodeState): Problem {
  switch (cause.kind) {
    case "disk":
      return problemOf("stalled_by_disk", { place: cause.disk ?? "this server" });
    case "line": {
      const { address, fault } = cause;
      const own = node.membership.explainedSilences.has(address)
        ? node.problems.list.get("network")
        : undefined;
      const { code, what } = own ?? faultProblem(node, address, fault);
      return problemOf("stalled_by_network", { address, reason: code, detail: what });
    }
    case "gone":
      return problemOf("stalled_without_source", {});
    case "unknown":
      return problemOf("stalled_by_peers", {});
    default:
      return unreachable(cause);
  }
}
