/** Sends hook results to clients that wait for an image on this server, and to peers on which clients are waiting. */
import { supportsFeature } from "../../../core/features/feature.ts";
import { watchersOf } from "../../../gossip/peer-activity.ts";
import { type ImageId, keyOf, type VPath } from "../../../core/model/ids.ts";
import { isRollbackAt } from "./rollbacks.ts";
import { canaryOf } from "../canary/commit-gate.ts";
import { isHalted } from "../../state/releases/halted-rollouts.ts";
import { expectedVersionAt, imageFor, pendingVersionAt } from "../../state/path-state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { delayFieldOf, notifyAborted, sendReceipts } from "../../replication/receipts/receipts.ts";
import type { GossipMessage } from "../../../core/wire/packets/packet-codec.ts";
import { type VersionHookReport, hasAfterHookFailed, hookReportOf } from "../../state/releases/hooks.ts";
import { AFTER_FAILED, type HookReport } from "../../../core/model/hook-report.ts";
import { broadcastGossip, sendGossip } from "../../state/network-effects.ts";
import { removedFieldsOf } from "../../replication/receipts/removed-files.ts";

/** Maximum length of the hook output in a gossip packet. It leaves space in the packet for a long virtual path. */
const OUTPUT_LENGTH_MAX = 300;
/** Maximum number of `Refused` messages, which report a `check` hook's rejection to peers, sent per gossip round. */
const REJECTIONS_PER_ROUND_MAX = 8;

/** Sends receipts and gossips completion once the live image's hooks have finished. */
export function announceHookResults(node: NodeState, path: VPath, image: ImageId): void {
  if (imageFor(node, path, "confirm") !== image) return; // the hook, verification or repair reports it later
  // If no other server is running, a receipt would let the client report the success of a cancelled deployment.
  if (isCancelledByUser(node, path)) return notifyAborted(node, path, image, "taken_back");
  sendReceipts(node, path, image);
  broadcastGossip(node, path, completeMessageOf(node, path, image));
}

/** Sends the receipts that were waiting for an `after` hook when a directory was removed, if it has returned without that hook. */
export function resumeReceipts(node: NodeState, key: string): void {
  for (const path of node.receipts.paths.keys()) {
    const image = keyOf(path) === key ? imageFor(node, path, "confirm") : null;
    if (image !== null) sendReceipts(node, path, image);
  }
}

/** Returns true if the live version was stopped during its `after` hook. The receipt of a failed hook reports that failure instead. */
function isCancelledByUser(node: NodeState, path: VPath): boolean {
  const committed = expectedVersionAt(node, path);
  const pending = pendingVersionAt(node, path);
  if (committed === null || hasAfterHookFailed(node, path, committed)) return false;
  if (isHalted(node, path, committed)) return true;
  const hasRolloutFailed = (canaryOf(node, path, committed)?.failed ?? null) !== null;
  return pending !== null && isRollbackAt(node, path, pending) && !hasRolloutFailed;
}

export function completeMessageOf(node: NodeState, path: VPath, image: ImageId): GossipMessage {
  const report = hookReportOf(node, path, image);
  const committed = expectedVersionAt(node, path);
  const hooks = report && { hooks: truncateReport(report) };
  const version = committed && { timestamp: committed.timestamp, ...delayFieldOf(node, path) };
  const { addedFiles } = removedFieldsOf(node, path);
  return { type: "Complete", path, image, ...hooks, ...version, ...(addedFiles && { addedFiles }) };
}

/**
 * Notifies peers whose clients wait for a version that was rejected here, or was replaced after its `after` hook
 * failed. Called immediately, and again in each gossip round because packets may be lost.
 *
 * @param only The path to report, or null for all paths.
 */
export function gossipRejections(node: NodeState, only: VPath | null): void {
  let sent = 0;
  for (const [path, reports] of node.hooks.reports) {
    if (only !== null && path !== only) continue;
    for (const each of reports) {
      const reason = failureReasonOf(node, path, each);
      if (reason === null) continue;
      const { image, timestamp, report } = each;
      const hooks = truncateReport(report);
      for (const peer of watchersOf(node.gossip.view, path)) {
        if (sent === REJECTIONS_PER_ROUND_MAX) return;
        if (!supportsFeature(peer, "hooks")) continue;
        sent += 1;
        sendGossip(node, peer, { type: "Refused", path, image, timestamp, reason, hooks });
      }
    }
  }
}

/**
 * Returns the reason code for a version that a hook rejected or failed, or null if its image is live or being
 * downloaded again.
 */
function failureReasonOf(
  node: NodeState,
  path: VPath,
  { image, report, rejectionReason }: VersionHookReport,
): string | null {
  const committed = expectedVersionAt(node, path);
  const pending = pendingVersionAt(node, path);
  if (committed?.image === image || pending?.image === image) return null;
  return report.after === "failed" ? AFTER_FAILED : rejectionReason;
}

function truncateReport(report: HookReport): HookReport {
  return {
    ...report,
    how: report.how.slice(0, OUTPUT_LENGTH_MAX),
    output: report.output.slice(-OUTPUT_LENGTH_MAX),
  };
}
