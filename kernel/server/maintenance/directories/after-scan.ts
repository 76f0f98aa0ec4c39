/** Follows up on a scan that the catalog has loaded while the server runs: that of an added directory, or a rescan. */
import { keyOf } from "../../../core/model/ids.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { basesOf, getEntry } from "../../../reconciliation/catalog.ts";
import { forgetDamage } from "../../monitoring/problems/image-problems.ts";
import { resumeAfterHooks } from "../../releases/hooks/stored-results.ts";
import { resumeReceipts } from "../../releases/hooks/report-results.ts";
import { incompleteScanAt } from "../../state/maintenance/directories.ts";
import { resumeIndexGc } from "../../state/maintenance/gc.ts";
import { resetRetentionDecisions } from "../../state/maintenance/retention.ts";
import { rescheduleScrub, scrubBases } from "../../state/maintenance/scrub.ts";
import { logEvent, type NodeState } from "../../state/node-state.ts";
import { invalidateReconciledDirectory } from "../../state/replication/anti-entropy.ts";

/** Repeats the decisions that were made without the paths that the scan has found. */
export function resumeDirectory(node: NodeState, directory: DirectoryConfig, images: number): void {
  const { key } = directory;
  scrubDirectory(node, key);
  resumeIndexGc(node.gc, directory);
  resetRetentionDecisions(node.retention, key);
  invalidateReconciledDirectory(node.antiEntropy, key);
  resumeAfterHooks(node, key);
  resumeReceipts(node, key);
  node.votes.isDirty = true; // The planner arms no timer for a directory that is not served.
  logEvent(node, "directory_added", { directory: key, images });
}

/** Other processes may have copied or modified the images. Those that were damaged come first, if they still exist. */
function scrubDirectory(node: NodeState, key: string): void {
  scrubBases(
    node.scrub,
    basesOf(node.catalog).filter((base) => keyOf(base) === key),
  );
  forgetDamage(
    node,
    key,
    (path) =>
      getEntry(node.catalog, path).committed !== null || incompleteScanAt(node.directories, path) !== null,
  );
  for (const path of node.scrub.damaged.keys())
    if (keyOf(path) === key) rescheduleScrub(node.scrub, path, node.now.mono);
}
