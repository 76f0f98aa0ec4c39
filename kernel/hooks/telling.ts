/** Sends hook results to clients that wait for an image on this server, and to peers on which clients are waiting. */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { speaksFeature } from "../features/feature.ts";
import { sendTo, sendWave } from "../gossip/rounds.ts";
import { watchersOf } from "../gossip/view.ts";
import type { ImageId, VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { sendReceipts } from "../receipts/receipts.ts";
import type { GossipMessage } from "../wire/packet.ts";
import { isOwing, reportOf } from "./owed.ts";
import type { Reported } from "./state.ts";
import { AFTER_FAILED, type HookReport } from "../hook-report.ts";

/** Maximum length of hook output in a gossip packet, which must also fit a possibly long path. */
const OUTPUT_LENGTH_MAX = 300;
/** Maximum number of `Refused` messages sent per gossip round. */
const REPEATED_MAX = 8;

/** Sends receipts and gossips completion once the live image's hooks have finished. */
export function tellHooks(node: NodeState, path: VPath, image: ImageId): void {
  if (isOwing(node, path, image)) return; // the version was re-signed, so its hook runs again
  if (rareAt(node.catalog.sparse, path).isMissing) return; // reported when the tree is restored
  sendReceipts(node, path, image);
  sendWave(node.gossip.view, path, completeOf(node, path, image), node.runtime.prng, node.effects);
}

export function completeOf(node: NodeState, path: VPath, image: ImageId): GossipMessage {
  const report = reportOf(node, path, image);
  if (report === null) return { type: "Complete", path, image };
  const { committed } = getEntry(node.catalog, path);
  const failed = report.after === "failed" && committed !== null ? { timestamp: committed.timestamp } : {};
  return { type: "Complete", path, image, hooks: shortened(report), ...failed };
}

/**
 * Notifies peers whose clients wait for a version that was rejected here, or was replaced after its `after` hook
 * failed. Called immediately, and again in each gossip round because packets may be lost.
 *
 * @param only The path to report, or null for all paths.
 */
export function tellRefusals(node: NodeState, only: VPath | null): void {
  let told = 0;
  for (const [path, reports] of node.hooks.reports) {
    if (only !== null && path !== only) continue;
    for (const each of reports) {
      const reason = troubleOf(node, path, each);
      if (reason === null) continue;
      const { image, timestamp, report } = each;
      const hooks = shortened(report);
      for (const peer of watchersOf(node.gossip.view, path)) {
        if (told === REPEATED_MAX) return;
        if (!speaksFeature(peer, "hooks")) continue;
        told += 1;
        sendTo(node.gossip.view, peer, { type: "Refused", path, image, timestamp, reason, hooks }, node.effects);
      }
    }
  }
}

/**
 * Returns the reason code for a version that a hook rejected or failed, or null if its image is live or being
 * downloaded again.
 */
function troubleOf(node: NodeState, path: VPath, { image, report, rejectionReason: trouble }: Reported): string | null {
  const { committed, pending: promised } = getEntry(node.catalog, path);
  if (committed?.image === image || promised?.image === image) return null;
  return report.after === "failed" ? AFTER_FAILED : trouble;
}

function shortened(report: HookReport): HookReport {
  return {
    ...report,
    how: report.how.slice(0, OUTPUT_LENGTH_MAX),
    output: report.output.slice(-OUTPUT_LENGTH_MAX),
  };
}
