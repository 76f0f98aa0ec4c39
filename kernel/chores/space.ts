/** Monitors free disk space. Part of each disk is kept in reserve, so that running downloads can finish. */
import type { About } from "../about.ts";
import { basesOf } from "../catalog/catalog.ts";
import type { Space } from "../event.ts";
import { keyOf } from "../ids.ts";
import { makeRoom } from "../history/history.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { scrubBases } from "../scrub/state.ts";

/** Fraction of a file system that is kept free, up to `RESERVE_BYTES_MAX`. */
const RESERVE_PART = 1 / 32;
/**
 * Upper limit of the disk reserve: enough for a few thousand state files and indexes, plus the in-flight writes of 20
 * downloads.
 */
export const RESERVE_BYTES_MAX = 256 * 1024 * 1024;

/** Returns true if free space is below the reserve. A file system that does not report its size has no reserve. */
export function isShort({ totalBytes, freeBytes }: Space): boolean {
  return freeBytes < reserveOf(totalBytes);
}

export function reserveOf(totalBytes: number): number {
  return Math.min(RESERVE_BYTES_MAX, Math.floor(totalBytes * RESERVE_PART));
}

/**
 * Handles a free-space measurement. On a full disk, old versions are deleted first, and a problem is reported only if
 * none are left.
 */
export function spaceFound(node: NodeState, places: readonly Space[]): void {
  const before = node.gc.fullRoots;
  const short = places.filter(isShort).map(({ root }) => root);
  const freed = new Set(short.filter((root) => makeRoom(node, root)));
  node.gc.fullRoots = new Set(short.filter((root) => !freed.has(root)));
  for (const root of before) if (!node.gc.fullRoots.has(root)) problem(node, aboutSpace(root), null);
  for (const { root, totalBytes } of places) {
    if (!node.gc.fullRoots.has(root)) continue;
    const mib = Math.ceil(reserveOf(totalBytes) / 2 ** 20);
    const what = `less than ${mib} MiB of disk space is free, so deployments are rejected unless they free space: free up disk space`;
    problem(node, aboutSpace(root), what);
  }
}

/** Detects root directories that were replaced or remounted. Their content is unknown, so their images are scrubbed. */
export function directoriesFound(node: NodeState, places: readonly Space[]): void {
  for (const { root, identity } of places) {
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

function aboutSpace(root: Space["root"]): About {
  return `space in ${nameOfPlace(root)}`;
}

export function nameOfPlace(root: Space["root"]): string {
  return root ?? "the database";
}
