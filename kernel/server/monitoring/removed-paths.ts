/**
 * Clears the problems about versions that this server never took, once their path has been deleted or has expired. There may
 * be no tree to remove, so no `removed` event can be relied on.
 *
 * The version decides, and not the state of the path: a deployment that fails after a deletion must still be reported.
 */
import { removalCauseOf } from "../records/removal-rules.ts";
import { isRejectionObsolete, updateHookProblem } from "../releases/hooks/report-failures.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import type { NodeState } from "../state/node-state.ts";
import { hasVersionProblem } from "./problems/failed-versions.ts";
import { clearStartupProblem, clearUnsignedOfferProblem } from "./problems/image-problems.ts";
import { clearDownloadStall } from "./stalls/stalled-downloads.ts";
import { headVersionAt } from "../state/path-state.ts";

/** Called once per gossip round. */
export function clearProblemsOfRemovedPaths(node: NodeState): void {
  const { failedVersions, list, expiring } = node.problems;
  for (const [path, version] of failedVersions) {
    const isEmpty = headVersionAt(node, path) === null;
    if (isEmpty && removalCauseOf(node, path, version) !== null) {
      setProblem(node, `download ${path}`, null);
      setProblem(node, `hooks of ${path}`, null);
      clearStartupProblem(node, path);
      clearDownloadStall(node, path);
      clearUnsignedOfferProblem(node, path);
    }
    // An expiring problem means that a peer still offers the rejected version.
    const isUnoffered = list.has(`hooks of ${path}`) && !expiring.has(`hooks of ${path}`);
    if (isUnoffered && isRejectionObsolete(node, path, version)) updateHookProblem(node, path);
    if (!hasVersionProblem(node, path)) failedVersions.delete(path);
  }
}
