/**
 * Presence check: finds live trees that another program has deleted, renamed or emptied, long before a scrub would.
 *
 *   pass, twice a minute -> suspected -> second look -> missing (`missing-paths.ts`)
 *
 * The delay before the second look lets an operator finish swapping directories, and lets us learn of an unmounted volume
 * first. A path with a commit or removal in progress is skipped, and so is a result for a path that has changed since
 * the request. Added or edited files are left to the scrub, because we must not fight an application that writes there.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { type MonoMs, type VPath, parentOf } from "../../../core/model/ids.ts";
import { basesOf, getEntry, isMissingAt, pathsIn } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, type Version, type VersionRank } from "../../../reconciliation/version.ts";
import type { LiveTree } from "../../../storage/disk-requests.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { pathStateAt, treeHealthOf } from "../../state/path-state.ts";
import { PRESENCE_INTERVAL_MS, type PresenceOperation } from "../../state/maintenance/presence.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import { SUSPECTS_MAX } from "./scrub-scheduler.ts";
import { isOnUnmountedVolume } from "./unmounted-volumes.ts";
import { treeIdOf } from "../../../storage/recovery/find-deleted-trees.ts";
import { retainedAt, type RetainedVersion } from "../../state/releases/history.ts";
import { dropRetainedVersions } from "../../releases/history/retained-versions.ts";
import { invalidateReconciledBase } from "../../state/replication/anti-entropy.ts";
import { markDeleted, markReturned } from "./missing-paths.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** Limits the cost on a large server. A pass over more than 60,000 paths takes longer than its interval. */
const PATHS_PER_ROUND_MAX = 2_000;
/** Longer than the interval at which the daemon reports mount points. */
const SECOND_LOOK_MS = 7_000;
/** How long a modified tree is compared with its index. It covers the longest pass, and a file server's clock skew. */
const MODIFIED_WINDOW_MS = 900_000;

/** Continues the current pass, and looks at suspected paths again. Called once per gossip round. */
export function checkPresence(node: NodeState): void {
  const { presence: state, now } = node;
  const due: VPath[] = [];
  for (const [path, at] of state.suspected) {
    if (checkableVersionAt(node, path) === null) state.suspected.delete(path);
    else if (at <= now.mono) due.push(path);
  }
  examine(node, due, true);
  if (state.paths.length + state.bases.length === 0 && now.mono >= state.nextPassAt) {
    state.nextPassAt = (now.mono + PRESENCE_INTERVAL_MS) as MonoMs;
    state.bases = basesOf(node.catalog).toReversed();
  }
  if (due.length === 0) examine(node, takeNextPaths(node), false);
}

function takeNextPaths({ presence: state, catalog }: NodeState): readonly VPath[] {
  const taken: VPath[] = [];
  while (taken.length < PATHS_PER_ROUND_MAX) {
    const path = state.paths.pop();
    if (path !== undefined) {
      taken.push(path);
      continue;
    }
    const base = state.bases.pop();
    if (base === undefined) break;
    state.paths = pathsIn(catalog, base);
  }
  return taken;
}

/** Returns the version that should be on the disk at a path, or null if the path must be left alone for now. */
export function checkableVersionAt(node: NodeState, path: VPath): Version | null {
  const { committed, pending, work } = getEntry(node.catalog, path);
  // A path that is hidden for removal may have lost its tree to a removal that failed halfway.
  if (sparseMetadataAt(node.catalog.sparse, path).isHidden || isOnUnmountedVolume(node, path)) return null;
  const isStable = work === "fetching" || (work === "none" && pending === null);
  return isStable && !node.admission.queues.has(path) ? committed : null;
}

/** Makes one request for each directory. A disk that has not responded to the previous one is skipped. */
function examine(node: NodeState, paths: readonly VPath[], isSecondLook: boolean): void {
  const { busyRoots } = node.presence;
  const byRoot = new Map<RootName, Map<VPath, VersionRank>>();
  for (const path of paths) {
    const [version, root] = [checkableVersionAt(node, path), directoryAt(node.config, path)?.root];
    if (version === null || root === undefined || busyRoots.has(root)) continue;
    byRoot.set(root, (byRoot.get(root) ?? new Map<VPath, VersionRank>()).set(path, version));
  }
  const changedSince = isSecondLook ? null : node.now.wall - MODIFIED_WINDOW_MS;
  for (const [root, versions] of byRoot) {
    busyRoots.add(root);
    const trees = [...versions].flatMap(([path, { image }]): LiveTree[] => [
      { path, image, ...(isMissingAt(node.catalog, path) ? { isMissing: true } : {}) },
      ...retainedAt(node.history, path).map(({ version, stage }) => ({ path, image: version.image, stage })),
    ]);
    requestDisk(
      node,
      { kind: "find_deleted", root, versions, isSecondLook },
      { kind: "find_deleted", root, trees, changedSince },
    );
  }
}

export function handlePresenceResult(
  node: NodeState,
  { root, versions, isSecondLook }: PresenceOperation,
  result: DiskResult,
): void {
  const { presence: state, now } = node;
  state.busyRoots.delete(root);
  if (!result.ok || result.value.kind !== "deleted" || node.runtime.phase !== "running") return;
  const found = new Set(result.value.paths);
  const incomplete = new Set<VPath>();
  for (const [path, examined] of versions) {
    const version = checkableVersionAt(node, path);
    if (version === null || compareVersions(version, examined) !== 0) continue;
    const isGone = ({ stage }: RetainedVersion): boolean => found.has(treeIdOf(path, stage));
    const isNewlyDeleted = found.has(path) && !state.restores.has(path);
    if (isSecondLook && state.suspected.delete(path)) {
      dropRetainedVersions(node, path, isGone);
      if (isNewlyDeleted) markDeleted(node, path, version.image);
    } else if (
      isNewlyDeleted ||
      (treeHealthOf(pathStateAt(node, path)) === "damaged" && !found.has(path)) ||
      retainedAt(node.history, path).some(isGone)
    ) {
      if (!state.suspected.has(path) && state.suspected.size < SUSPECTS_MAX)
        state.suspected.set(path, (now.mono + SECOND_LOOK_MS) as MonoMs);
    }
    if (isMissingAt(node.catalog, path)) {
      if (found.has(path)) incomplete.add(parentOf(path) ?? path);
      else markReturned(node, path);
    }
  }
  // Compare the listings again, to learn whether a peer still has these paths.
  for (const base of incomplete) invalidateReconciledBase(node.antiEntropy, base);
}
