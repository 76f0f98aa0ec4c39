/**
 * Counts the disk space of files that share extents with their clones. Deleting such files frees a shared extent once,
 * and only if no live file has it.
 */
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, listShared } from "../io/syscalls.ts";

/** The range of one call. Its time grows with the number of extents, of which each block may be one. */
const LISTED_BYTES_MAX = 64 * 1024 * 1024;

/** A range of disk addresses. */
export type Extent = readonly [start: number, end: number];

export function* sharedExtentsOf(file: Handle, size: number): StorageRoutine<readonly Extent[]> {
  const extents: Extent[] = [];
  for (let offset = 0; offset < size; offset += LISTED_BYTES_MAX) {
    const bounds = yield* listShared(file, offset, Math.min(LISTED_BYTES_MAX, size - offset));
    for (let at = 0; at < bounds.length; at += 2) extents.push([bounds[at] ?? 0, bounds[at + 1] ?? 0]);
    yield* checkpoint();
  }
  return extents;
}

/** Returns the addresses of both lists as ascending extents that do not touch. */
export function unionOf(some: readonly Extent[], others: readonly Extent[]): readonly Extent[] {
  const union: [number, number][] = [];
  for (const [start, end] of [...some, ...others].sort((a, b) => a[0] - b[0])) {
    const last = union.at(-1);
    if (last !== undefined && start <= last[1]) last[1] = Math.max(last[1], end);
    else union.push([start, end]);
  }
  return union;
}

export function bytesOfExtents(extents: readonly Extent[]): number {
  return extents.reduce((sum, [start, end]) => sum + end - start, 0);
}
