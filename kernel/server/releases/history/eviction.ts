/**
 * Frees space for a download that does not fit, without deleting retained versions in vain.
 *
 *   delete spare and replaced trees -> estimate the reclaimable space -> enough: evict the older half, repeat
 *                                                                    `-> too little: keep all retained versions
 *
 * Retained versions share most files with the live version, so their size does not indicate how much space deleting
 * them would free. If the estimate fails, they are evicted anyway. Trees that programs have locked go last.
 */
import { requestDisk, type NodeState, logDiskFailure } from "../../state/node-state.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { fitsIn, type Space, spaceOf } from "../../../storage/staging/stage-size.ts";
import { evictableVersions, evictOlderHalf, freeUnretained } from "./retained-versions.ts";
import type { HistoryOperation } from "../../state/releases/history.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { evictLockedTrees, lockedTreesIn } from "../../maintenance/gc/locked-trees.ts";

/**
 * Takes the next step towards freeing `shortfall` for a stage. Returns false if nothing more can be freed.
 * Otherwise the caller measures free space and calls again.
 */
export function freeSpaceFor(node: NodeState, stage: string, root: RootName, shortfall: Space): boolean {
  const { estimates } = node.history;
  const isFreeing = freeUnretained(node, root);
  const locked = lockedTreesIn(node, root).map(({ request }) => ({
    path: request.place.path,
    stage: request.stage,
  }));
  const versions = [...evictableVersions(node, root), ...locked];
  if (versions.length === 0) return isFreeing;
  // Wait for running deletions before estimating the reclaimable space. Files hard-linked into those trees would not be
  // counted as reclaimable.
  if (isFreeing || isDeletingIn(node, root)) {
    estimates.delete(stage);
    return true;
  }
  const estimate = estimates.get(stage);
  if (estimate?.bytes === null) return true;
  if (estimate === undefined || versions.some((each) => !estimate.stages.has(each.stage))) {
    const trees = versions.map((each) => ({ path: each.path, stage: each.stage }));
    const pending = { stages: new Set(trees.map((each) => each.stage)), bytes: null };
    const countsLinks = node.space.volumes.get(root)?.inodes?.countsLinks === true;
    estimates.set(stage, pending);
    requestDisk(
      node,
      { kind: "count_reclaimable", estimate: pending },
      { kind: "count_reclaimable", root, trees, countsLinks },
    );
    return true;
  }
  return (
    fitsIn(shortfall, { inodes: Infinity, ...estimate, bytes: estimate.bytes }) &&
    (evictOlderHalf(node, root) || evictLockedTrees(node, root))
  );
}

export function handleReclaimEstimate(
  node: NodeState,
  { kind, estimate }: Extract<HistoryOperation, { kind: "count_reclaimable" }>,
  result: DiskResult,
): void {
  if (!result.ok) logDiskFailure(node, kind, result);
  const counted = result.ok && result.value.kind === "reclaimable" ? result.value : null;
  Object.assign(
    estimate,
    spaceOf((resource) => counted?.[resource] ?? Infinity),
  );
}

/** Discards the reclaimable-space estimates of stages that neither have a reservation nor wait for one. */
export function pruneEstimates({ history, space }: NodeState): void {
  for (const stage of history.estimates.keys())
    if (!space.awaitingMeasurement.has(stage) && !space.reservations.has(stage))
      history.estimates.delete(stage);
}

function isDeletingIn({ runtime }: NodeState, root: RootName): boolean {
  return [...runtime.operations.waiting.values()].some(
    (each) => each.kind === "cleanup" && each.request.place.root === root,
  );
}
