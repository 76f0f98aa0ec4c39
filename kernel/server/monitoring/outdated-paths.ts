/** Finds outdated paths: paths for which this server knows of a newer version than the one it serves. */
import { awaitedServers, canaryOf } from "../releases/canary/commit-gate.ts";
import { compareVersions, type VersionRank } from "../../reconciliation/version.ts";
import type { VPath } from "../../core/model/ids.ts";
import type { NodeState } from "../state/node-state.ts";
import { removalCauseOf } from "../records/removal-rules.ts";
import { isRejectionObsolete } from "../releases/hooks/report-failures.ts";
import { expectedVersionAt } from "../state/path-state.ts";
import { lostPaths } from "../state/path-inventory.ts";

const DOWNLOAD_PROBLEM_PREFIX = "download ";

/**
 * Returns the outdated paths. A version that is waiting for earlier canary servers is not due yet and does not count.
 */
export function outdatedPaths(node: NodeState): ReadonlySet<VPath> {
  const paths = new Set(lostPaths(node));
  for (const { path, pending } of node.downloads.running.values()) {
    const canary = canaryOf(node, path, pending);
    if (canary === null || awaitedServers(node, canary).length === 0) paths.add(path);
  }
  for (const { path, isSignatureOnly } of node.antiEntropy.backlog) if (!isSignatureOnly) paths.add(path);
  // A server that has given up a lost version for a peer's has no problem to report while that one is in its backoff.
  for (const { path, ...version } of node.downloads.backoffs.values())
    if (expectedVersionAt(node, path) === null && removalCauseOf(node, path, version) === null)
      paths.add(path);
  for (const path of node.hooks.persisted.keys())
    if (newerRejectedVersionAt(node, path) !== null) paths.add(path);
  // Also include paths with a download problem. A download that failed on a disk error leaves no other trace while it
  // waits for its retry.
  for (const about of node.problems.list.keys())
    if (about.startsWith(DOWNLOAD_PROBLEM_PREFIX))
      paths.add(about.slice(DOWNLOAD_PROBLEM_PREFIX.length) as VPath);
  return paths;
}

/**
 * Returns the version that this server's `check` hook rejected at `path`, if it is newer than the committed version and its
 * problem has not ended with the path.
 */
export function newerRejectedVersionAt(node: NodeState, path: VPath): VersionRank | null {
  const { hooks, problems } = node;
  const refused = hooks.persisted.get(path)?.refused ?? null;
  if (refused === null) return null;
  if (isRejectionObsolete(node, path, refused) && !problems.list.has(`hooks of ${path}`)) return null;
  const committed = expectedVersionAt(node, path);
  return committed === null || compareVersions(refused, committed) > 0 ? refused : null;
}
