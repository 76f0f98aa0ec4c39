/**
 * Presence check: finds live trees that another program has deleted, renamed or emptied, long before a scrub would.
 *
 *   pass, twice a minute -> suspected -> second look -> reported as damage -> repaired
 *
 * The delay before the second look lets an operator finish swapping directories, and lets us learn of an unmounted volume
 * first. A path with an upload or removal in progress is skipped, and so is a result for a path that has changed since
 * the request. Added or edited files are left to the scrub, because we must not fight an application that writes there.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { joinVPath, type MonoMs, type VPath } from "../../../core/model/ids.ts";
import { basesOf, entriesOf, getEntry } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, type Version, type VersionRank } from "../../../reconciliation/version.ts";
import type { DiskResult } from "../../../storage/disk-requests.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { PRESENCE_INTERVAL_MS, type PresenceOperation } from "../../state/maintenance/presence.ts";
import { isKnownDamaged, rescheduleScrub } from "../../state/maintenance/scrub.ts";
import { type NodeState, requestDisk } from "../../state/node-state.ts";
import { freeRepairSlots, repair, reportDeletedTree } from "./repairs.ts";
import { scrubbableImageAt, SUSPECTS_MAX } from "./scrub-scheduler.ts";
import { isOnUnmountedVolume } from "./unmounted-volumes.ts";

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
  for (const [path, tree] of state.deleted) {
    const isResolved =
      tree.kind === "suspected" ? idleVersionAt(node, path) === null : !isKnownDamaged(node.scrub, path);
    if (isResolved) state.deleted.delete(path);
    else if (tree.kind === "suspected" && tree.at <= now.mono) due.push(path);
  }
  examine(node, due, true);
  repairDeletedTrees(node);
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
    state.paths = entriesOf(catalog, base).flatMap(([name]) => joinVPath(base, name) ?? []);
  }
  return taken;
}

/** Returns the version that should be on the disk at a path, or null if the path must be left alone for now. */
function idleVersionAt(node: NodeState, path: VPath): Version | null {
  if (scrubbableImageAt(node, path) === null || isOnUnmountedVolume(node, path)) return null;
  // A path that is hidden for removal may have lost its tree to a removal that failed halfway.
  return sparseMetadataAt(node.catalog.sparse, path).isHidden ? null : getEntry(node.catalog, path).committed;
}

/** Makes one request for each directory. A disk that has not responded to the previous one is skipped. */
function examine(node: NodeState, paths: readonly VPath[], isSecondLook: boolean): void {
  const { busyRoots } = node.presence;
  const byRoot = new Map<RootName, Map<VPath, VersionRank>>();
  for (const path of paths) {
    const [version, root] = [idleVersionAt(node, path), directoryAt(node.config, path)?.root];
    if (version === null || root === undefined || busyRoots.has(root)) continue;
    byRoot.set(root, (byRoot.get(root) ?? new Map<VPath, VersionRank>()).set(path, version));
  }
  const changedSince = isSecondLook ? null : node.now.wall - MODIFIED_WINDOW_MS;
  for (const [root, versions] of byRoot) {
    busyRoots.add(root);
    const trees = Array.from(versions, ([path, { image }]) => ({ path, image }));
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
  for (const [path, examined] of versions) {
    if (!found.has(path) && !state.deleted.has(path)) continue;
    const version = idleVersionAt(node, path);
    if (version === null || compareVersions(version, examined) !== 0) continue;
    if (!isSecondLook) {
      // A reported tree that seems to be back also gets a second look, which always compares its entries.
      const isKnown = state.deleted.get(path)?.kind;
      if (isKnown === "repairing" || (isKnown === undefined && state.deleted.size < SUSPECTS_MAX))
        state.deleted.set(path, { kind: "suspected", at: (now.mono + SECOND_LOOK_MS) as MonoMs });
    } else if (found.has(path)) {
      reportDeletedTree(node, path, version.image);
      state.deleted.set(path, { kind: "reported" });
    } else {
      state.deleted.delete(path);
      rescheduleScrub(node.scrub, path, now.mono); // if it was reported, only a scrub clears the problem
    }
  }
  repairDeletedTrees(node);
}

/** Starts the repairs that are waiting for a slot. */
export function repairDeletedTrees(node: NodeState): void {
  const { deleted } = node.presence;
  if (deleted.size === 0 || node.runtime.phase !== "running") return;
  let slots = freeRepairSlots(node);
  for (const [path, { kind }] of deleted) {
    if (slots <= 0) return;
    if (kind !== "reported" || !isKnownDamaged(node.scrub, path)) continue;
    deleted.set(path, { kind: "repairing" });
    if (idleVersionAt(node, path) === null) continue;
    repair(node, path);
    slots -= 1;
  }
}
