/**
 * Tracks the paths whose files are missing. The catalog has the record (`setMissing`) that all other modules read.
 *
 *   held -> missing -> restored, deployed again, put back by an operator, or removed by retention
 *
 * A restore is attempted once in any case, because local files may suffice. After that it starts only when a peer lists
 * the path. No server lists a missing path, so one that is lost everywhere causes no further work.
 */
import { TREE_DELETED } from "../../../boundary/status/problem-codes/storage.ts";
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { type Address, type ImageId, keyOf, parentOf, type VPath } from "../../../core/model/ids.ts";
import type { Listing } from "../../../core/wire/signed-state.ts";
import { getEntry, removeCommitted, setMissing, setTreeState } from "../../../reconciliation/catalog.ts";
import { updateSparseMetadata } from "../../../reconciliation/sparse-metadata.ts";
import { missingImagesSubject, updateDamageProblem } from "../../monitoring/problems/image-problems.ts";
import { pathStateAt, treeHealthOf } from "../../state/path-state.ts";
import { PRESENCE_INTERVAL_MS } from "../../state/maintenance/presence.ts";
import { rescheduleScrub, clearScrubState } from "../../state/maintenance/scrub.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { logEvent, type NodeState } from "../../state/node-state.ts";
import type { MissingVersion } from "../../state/replication/catch-up.ts";
import { setSuspect } from "./scrub-scheduler.ts";

/** Each pass of the presence check renews a holder, so this expires only one that has become unreachable. */
const HOLDER_EXPIRY_MS = 3 * PRESENCE_INTERVAL_MS;

export function markMissing(node: NodeState, path: VPath, isFromStartup: boolean): void {
  setMissing(node.catalog, path, true);
  node.presence.restores.set(path, {
    holder: null,
    isQueued: false,
    isFromStartup,
    hasOwnProblem: !isFromStartup,
  });
  updateDamageProblem(node, path);
}

/** Records a live tree that the presence check found to be deleted. */
export function markDeleted(node: NodeState, path: VPath, image: ImageId): void {
  if (treeHealthOf(pathStateAt(node, path)) !== "damaged")
    logEvent(node, "image_damaged", { path, image, what: TREE_DELETED, detail: "" });
  markMissing(node, path, false);
  node.presence.untried.add(path);
}

/** Reports a path that is still missing. The paths found at start-up share one problem until their downloads end. */
export function reportIfMissing(node: NodeState, path: VPath): void {
  const restore = node.presence.restores.get(path);
  if (restore === undefined) return;
  restore.hasOwnProblem = true;
  updateDamageProblem(node, path);
  clearStartupSummary(node, path);
}

/** Handles a missing tree that is back. Unless it returned with its volume, it may be any version, and only a scrub clears its problem. */
export function markReturned(node: NodeState, path: VPath): void {
  if (node.presence.restores.has(path)) {
    if (getEntry(node.catalog, path).pending !== null) return;
    setTreeState(node.catalog, path, "unidentified");
    setSuspect(node, path, {
      isDamaged: true,
      needsRepair: false,
      problem: problemOf("version_deleted", {}),
    });
    rescheduleScrub(node.scrub, path, node.now.mono);
  }
  resolveMissing(node, path);
}

export function resolveMissing(node: NodeState, path: VPath): void {
  setMissing(node.catalog, path, false);
  clearStartupSummary(node, path);
  node.presence.restores.delete(path);
  node.presence.suspected.delete(path);
  updateDamageProblem(node, path);
}

function clearStartupSummary(node: NodeState, path: VPath): void {
  const { restores } = node.presence;
  if (restores.get(path)?.isFromStartup !== true) return;
  for (const [other, { isFromStartup }] of restores)
    if (isFromStartup && keyOf(other) === keyOf(path) && getEntry(node.catalog, other).pending !== null)
      return;
  setProblem(node, missingImagesSubject(keyOf(path)), null);
}

/**
 * Forgets a version that was missing at start-up and could not be restored, if it is in the way of another image. The
 * database may be from another disk, and its entry would block the versions that peers have.
 */
export function yieldLostVersion(node: NodeState, path: VPath, image: ImageId): void {
  if (node.presence.restores.get(path)?.isFromStartup !== true) return;
  const { committed, pending, work } = getEntry(node.catalog, path);
  if (committed === null || committed.image === image || pending !== null || work !== "none") return;
  clearScrubState(node.scrub, path);
  resolveMissing(node, path);
  removeCommitted(node.catalog, path, committed);
  updateSparseMetadata(node.catalog.sparse, path, { published: null });
}

/** Records which of our missing paths a peer lists, queues their restores, and returns them. */
export function recordHolder(
  node: NodeState,
  base: VPath,
  address: Address,
  listing: Listing,
): readonly MissingVersion[] {
  const { restores, offered } = node.presence;
  return (restores.size === 0 ? [] : listing).flatMap(([name, state]) => {
    const path = `${base}/${name}` as VPath;
    yieldLostVersion(node, path, state.image);
    const [restore, { committed, pending }] = [restores.get(path), getEntry(node.catalog, path)];
    if (restore === undefined || committed === null) return [];
    restore.holder = { address, at: node.now.mono };
    if (committed.image === state.image && pending === null && !restore.isQueued) {
      restore.isQueued = true;
      if (node.presence.untried.has(path)) offered.push(path);
      else offered.unshift(path); // retries go last
    }
    return [{ path, version: committed }];
  });
}

/** Forgets what a peer has listed in a base directory, because we have its current listing. */
export function forgetHolder({ presence }: NodeState, base: VPath, address: Address): void {
  for (const [path, restore] of presence.restores)
    if (restore.holder?.address === address && parentOf(path) === base) restore.holder = null;
}

/** Returns the paths that are missing here and that a peer serves. */
export function pathsServedElsewhere({ presence, runtime }: NodeState): readonly VPath[] {
  return [...presence.restores].flatMap(([path, { holder }]) =>
    holder !== null && runtime.clock.mono - holder.at < HOLDER_EXPIRY_MS ? [path] : [],
  );
}
