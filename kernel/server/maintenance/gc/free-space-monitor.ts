/** Monitors free disk space. Part of each disk is kept in reserve, so that running downloads can finish. */
import type { ProblemSubject } from "../../../boundary/status/problem-catalog.ts";
import { basesOf } from "../../../reconciliation/catalog.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import { keyOf } from "../../../core/model/ids.ts";
import { freeDiskSpace } from "../../releases/history/retained-versions.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { scrubBases } from "../../state/maintenance/scrub.ts";

/** Fraction of a file system that is kept free, up to `RESERVE_BYTES_MAX`. */
const RESERVE_FRACTION = 1 / 32;
/**
 * Upper limit of the disk reserve: enough for a few thousand state files and indexes, plus the in-flight writes of 20
 * downloads.
 */
export const RESERVE_BYTES_MAX = 256 * 1024 * 1024;

/** Returns true if free space is below the reserve. A file system that does not report its size has no reserve. */
export function isBelowReserve({ totalBytes, freeBytes }: DiskSpace): boolean {
  return freeBytes < diskReserveOf(totalBytes);
}

export function diskReserveOf(totalBytes: number): number {
  return Math.min(RESERVE_BYTES_MAX, Math.floor(totalBytes * RESERVE_FRACTION));
}

/**
 * Handles a free-space measurement. On a full disk, old versions are deleted first, and a problem is reported only if
 * none are left.
 */
export function handleSpaceMeasurement(node: NodeState, volumes: readonly DiskSpace[]): void {
  const before = node.gc.fullRoots;
  const lowRoots = volumes.filter(isBelowReserve).map(({ root }) => root);
  const freed = new Set(lowRoots.filter((root) => freeDiskSpace(node, root)));
  node.gc.fullRoots = new Set(lowRoots.filter((root) => !freed.has(root)));
  for (const root of before) if (!node.gc.fullRoots.has(root)) setProblem(node, spaceSubject(root), null);
  for (const { root, totalBytes } of volumes) {
    if (!node.gc.fullRoots.has(root)) continue;
    const mib = Math.ceil(diskReserveOf(totalBytes) / 2 ** 20);
    const message = `less than ${mib} MiB of disk space is free, so deployments are rejected unless they free space: free up disk space`;
    setProblem(node, spaceSubject(root), message);
  }
}

/** Detects root directories that were replaced or remounted. Their content is unknown, so their images are scrubbed. */
export function detectReplacedRoots(node: NodeState, volumes: readonly DiskSpace[]): void {
  for (const { root, identity } of volumes) {
    if (root === null || identity === undefined) continue;
    const before = node.gc.identities.get(root);
    node.gc.identities.set(root, identity);
    if (before === undefined || before === identity) continue;
    const keys = node.config.directories.filter((each) => each.root === root).map(({ key }) => key);
    scrubBases(
      node.scrub,
      basesOf(node.catalog).filter((base) => keys.includes(keyOf(base))),
    );
  }
}

function spaceSubject(root: DiskSpace["root"]): ProblemSubject {
  return `space in ${volumeNameOf(root)}`;
}

export function volumeNameOf(root: DiskSpace["root"]): string {
  return root ?? "the database";
}
