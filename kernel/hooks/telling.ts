/** Sends the reports of hooks to clients that wait for the image here, and to servers where clients wait. */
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

/** A packet has little room, beside a path that may be long. */
const OUTPUT_LENGTH_MAX = 300;
/** Refusals that are repeated in a round. */
const REPEATED_MAX = 8;

/** The hooks of the image that is here have ended. */
export function tellHooks(node: NodeState, path: VPath, image: ImageId): void {
  if (isOwing(node, path, image)) return; // signed again, it has the command run once more
  if (rareAt(node.catalog.rare, path).isMissing) return; // The commit that restores the tree reports it.
  sendReceipts(node, path, image);
  sendWave(node.gossip.view, path, completeOf(node, path, image), node.life.prng, node.out);
}

export function completeOf(node: NodeState, path: VPath, image: ImageId): GossipMessage {
  const report = reportOf(node, path, image);
  if (report === null) return { type: "Complete", path, image };
  const { committed } = getEntry(node.catalog, path);
  const failed = report.after === "failed" && committed !== null ? { timestamp: committed.timestamp } : {};
  return { type: "Complete", path, image, hooks: shortened(report), ...failed };
}

/**
 * At once, and in each round since a packet may be lost: servers whose clients wait for a version that was refused here, or that has
 * gone after its command had failed.
 *
 * @param only  null: all paths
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
        sendTo(node.gossip.view, peer, { type: "Refused", path, image, timestamp, reason, hooks }, node.out);
      }
    }
  }
}

/** Null while the image is here, or has come again. */
function troubleOf(node: NodeState, path: VPath, { image, report, trouble }: Reported): string | null {
  const { committed, promised } = getEntry(node.catalog, path);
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
