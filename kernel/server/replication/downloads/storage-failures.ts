/**
 * Reports a disk that keeps refusing a version to the clients that wait for it, on this server and on its peers. They
 * would otherwise wait until their deadline for an error that only an operator can fix.
 *
 * Clients receive the report as an abort, and a canary release fails. The server itself keeps retrying, so that it catches
 * up as soon as the disk works again. A client without `disk-reports` gets no report, because any abort would fail an
 * upload that it lets succeed early. Only `no_space` ends the download, because its stage would block other uploads.
 */
import { ATTEMPTS_BY_DISK_ERROR } from "../../../boundary/disk-reports.ts";
import { dropOldest } from "../../../core/base/bounded-map.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { EMPTY_HOOK_REPORT } from "../../../core/model/hook-report.ts";
import type { MonoMs, VPath } from "../../../core/model/ids.ts";
import { watchersOf } from "../../../gossip/peer-activity.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { Download, DownloadDiskPurpose } from "../../../block-scheduling/download-state.ts";
import type { FsCode } from "../../../storage/io/syscall-types.ts";
import { handleFailedWrite } from "../../maintenance/space/space-reservations.ts";
import { failCanaryOnAbort } from "../../releases/canary/commit-gate.ts";
import { imageFor } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { notifyAborted } from "../receipts/receipts.ts";
import { sendGossip } from "../../state/network-effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** Errors in writing an upload record that are reported at once, as they are to a client that uploads directly. */
const UNWRITABLE_CODES: readonly string[] = ["read_only", "not_permitted"] satisfies FsCode[];
/** A report is repeated for this long, because packets are lost and we may learn of a peer's client late. */
const REPEAT_MS = 10_000;
const REPORTS_MAX = 100;
const PACKETS_PER_ROUND_MAX = 16;

/** Counts a download's disk errors, and reports one that persists. Returns true if it must be aborted. */
export function trackDiskResult(
  node: NodeState,
  download: Download,
  { kind }: DownloadDiskPurpose,
  result: DiskResult,
): boolean {
  const { path, pending } = download;
  const { failedAttempts, refusals } = node.downloads;
  if (result.ok) {
    if (kind !== "write" && kind !== "commit") return false;
    failedAttempts.delete(path);
    refusals.delete(path);
    return false;
  }
  const attemptsMax = ATTEMPTS_BY_DISK_ERROR[result.code];
  // Several writes of one attempt may fail together. The first starts the backoff.
  if (attemptsMax === undefined || download.phase.kind === "resting") return false;
  const before = failedAttempts.get(path);
  const count = (before?.stage === pending.stage ? before.count : 0) + 1;
  failedAttempts.set(path, { stage: pending.stage, count });
  const mayBePublished =
    download.staging.mayBePublished || (kind === "commit" && result.isBeforeSwitch !== true);
  // While a revert is pending, the error may be that of another upload's write.
  const mustAbort =
    result.code === "no_space" &&
    count >= attemptsMax &&
    !mayBePublished &&
    !(kind === "commit" && node.admission.reverts.has(path));
  if (result.code === "no_space") handleFailedWrite(node, download, mustAbort);
  if (count < attemptsMax || isStored(node, path, pending)) return mustAbort;
  if (!mustAbort) notifyAborted(node, path, pending.image, result.code, "disk-reports");
  reportToPeers(node, path, pending, result.code);
  return mustAbort;
}

/** Handles an upload whose record could not be written. Its sender receives the rejection itself. */
export function trackFailedRecord(node: NodeState, path: VPath, version: VersionRank, code: string): void {
  if (UNWRITABLE_CODES.includes(code) && !isStored(node, path, version))
    reportToPeers(node, path, version, code);
}

function reportToPeers(
  node: NodeState,
  path: VPath,
  { image, timestamp }: VersionRank,
  reason: string,
): void {
  const { refusals } = node.downloads;
  failCanaryOnAbort(node, path, { image, timestamp });
  refusals.set(path, { image, timestamp, reason, until: (node.now.mono + REPEAT_MS) as MonoMs });
  dropOldest(refusals, REPORTS_MAX);
}

/** Returns true if the server serves an intact copy of the image, so that only an additional signature failed. */
function isStored(node: NodeState, path: VPath, { image }: VersionRank): boolean {
  return imageFor(node, path, "count") === image;
}

/** Sends the current reports to the peers that have waiting clients. Called once per gossip round. */
export function gossipStorageFailures(node: NodeState): void {
  const { failedAttempts, refusals, running } = node.downloads;
  for (const path of failedAttempts.keys()) if (!running.has(path)) failedAttempts.delete(path);
  let packetsLeft = PACKETS_PER_ROUND_MAX;
  for (const [path, { until, ...refusal }] of refusals) {
    if (until <= node.now.mono || isStored(node, path, refusal)) {
      refusals.delete(path);
      continue;
    }
    const message = { type: "Refused", path, ...refusal, hooks: EMPTY_HOOK_REPORT } as const;
    for (const peer of watchersOf(node.gossip.view, path))
      if (supportsFeature(peer, "disk-reports") && packetsLeft-- > 0) sendGossip(node, peer, message);
  }
}
