/** Monitors free disk space. Part of each disk is kept in reserve, so that running downloads can finish. */
import { type Problem, problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { basesOf } from "../../../reconciliation/catalog.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import { type Resource, RESOURCES } from "../../../storage/staging/stage-size.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { freeDiskSpace, freeUnretained } from "../../releases/history/retained-versions.ts";
import type { NodeState } from "../../state/node-state.ts";
import { replaceProblems } from "../../state/monitoring/problems.ts";
import { scrubBases } from "../../state/maintenance/scrub.ts";

/** Fraction of a file system that is kept free, up to `RESERVE_BYTES_MAX`. */
const RESERVE_FRACTION = 1 / 32;
/**
 * Upper limit of the disk reserve: enough for a few thousand state files and indexes, plus the in-flight writes of 20
 * downloads.
 */
export const RESERVE_BYTES_MAX = 256 * 1024 * 1024;
const RESERVE_INODES_MAX = 4_096;

export function isBelowReserve(volume: DiskSpace): boolean {
  return RESOURCES.some((resource) => usageOf(volume, resource).isLow);
}

type Usage = Readonly<{ total: number; free: number; reserve: number; isLow: boolean }>;

/** A resource is unlimited before the first measurement, and if the file system does not report it. */
export function usageOf(volume: DiskSpace | undefined, resource: Resource): Usage {
  const [total = 0, free = 0, reserveMax] =
    resource === "bytes"
      ? [volume?.totalBytes, volume?.freeBytes, RESERVE_BYTES_MAX]
      : [volume?.inodes?.total, volume?.inodes?.free, RESERVE_INODES_MAX];
  if (total === 0) return { total: Infinity, free: Infinity, reserve: 0, isLow: false };
  const reserve = Math.min(reserveMax, Math.floor(total * RESERVE_FRACTION));
  return { total, free, reserve, isLow: free < reserve };
}

/**
 * Handles a free-space measurement. On a full disk, old versions are deleted first, and a problem is reported only if
 * none are left.
 */
export function handleSpaceMeasurement(node: NodeState, volumes: readonly DiskSpace[]): void {
  const lowRoots = volumes.filter(isBelowReserve).map(({ root }) => root);
  // The shortage may be caused by a stage that is about to be refused, which must not cost any retained version.
  const free = node.space.unreserved.size > 0 ? freeUnretained : freeDiskSpace;
  const freed = new Set(lowRoots.filter((root) => free(node, root)));
  node.space.fullRoots = new Set(lowRoots.filter((root) => !freed.has(root)));
  const found = new Map<ProblemSubject, Problem>();
  for (const volume of volumes) {
    if (!node.space.fullRoots.has(volume.root)) continue;
    const unit = usageOf(volume, "bytes").isLow ? "bytes" : "inodes";
    const problem = problemOf("space_low", { unit, limit: usageOf(volume, unit).reserve });
    found.set(`space in ${volumeNameOf(volume.root)}`, problem);
  }
  replaceProblems(node, "space in ", found);
}

/** Detects root directories that were replaced or remounted. Their content is unknown, so their images are scrubbed. */
export function detectReplacedRoots(node: NodeState, volumes: readonly DiskSpace[]): void {
  for (const { root, identity } of volumes) {
    if (root === null || identity === undefined) continue;
    const before = node.space.identities.get(root);
    node.space.identities.set(root, identity);
    if (before === undefined || before === identity) continue;
    const keys = node.config.directories.filter((each) => each.root === root).map(({ key }) => key);
    scrubBases(
      node.scrub,
      basesOf(node.catalog).filter((base) => keys.includes(keyOf(base))),
    );
  }
}

export function volumeNameOf(root: DiskSpace["root"]): string {
  return root ?? "the database";
}
