/** Room on the disks: a reserve stays free, so that downloads that have begun can end. */
import type { About } from "../about.ts";
import { basesOf } from "../catalog/catalog.ts";
import type { Space } from "../event.ts";
import { keyOf } from "../ids.ts";
import { makeRoom } from "../history/history.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { scrubBases } from "../scrub/state.ts";

/** Part of a file system that stays free, or `RESERVE_BYTES_MAX` of a large one. */
const RESERVE_PART = 1 / 32;
/** Some thousand states and indexes, and what 20 downloads write before they hear of it. */
export const RESERVE_BYTES_MAX = 256 * 1024 * 1024;

/** A file system that says nothing of its size has no reserve. */
export function isShort({ totalBytes, freeBytes }: Space): boolean {
  return freeBytes < reserveOf(totalBytes);
}

export function reserveOf(totalBytes: number): number {
  return Math.min(RESERVE_BYTES_MAX, Math.floor(totalBytes * RESERVE_PART));
}

/** Replaced versions go first: how much is free then, the next look says. */
export function spaceFound(node: NodeState, places: readonly Space[]): void {
  const before = node.chores.fullRoots;
  const short = places.filter(isShort).map(({ root }) => root);
  const freed = new Set(short.filter((root) => makeRoom(node, root)));
  node.chores.fullRoots = new Set(short.filter((root) => !freed.has(root)));
  for (const root of before) if (!node.chores.fullRoots.has(root)) problem(node, aboutSpace(root), null);
  for (const { root, totalBytes } of places) {
    if (!node.chores.fullRoots.has(root)) continue;
    const mib = Math.ceil(reserveOf(totalBytes) / 2 ** 20);
    const what = `less than ${mib} MiB of disk space is free, so deployments are rejected unless they free space: free up disk space`;
    problem(node, aboutSpace(root), what);
  }
}

/** A root that is another directory than before may have any content, so its images are verified. */
export function directoriesFound(node: NodeState, places: readonly Space[]): void {
  for (const { root, identity } of places) {
    if (root === null || identity === undefined) continue;
    const before = node.chores.identities.get(root);
    node.chores.identities.set(root, identity);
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
