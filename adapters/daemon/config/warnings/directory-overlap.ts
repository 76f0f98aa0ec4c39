/**
 * Determines whether two directories overlap once symlinks are resolved, so that a write to one could end up in the
 * other.
 */
import { realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

/** How the first directory relates to the second. The values are used verbatim in messages. */
export type DirectoryOverlap = "is" | "is inside" | "contains";

/** Returns how two directories overlap, or null if they do not. Both paths must come from `resolveRealPath`. */
export function overlapOf(one: string, other: string): DirectoryOverlap | null {
  if (one === other) return "is";
  if (isBelow(one, other)) return "is inside";
  return isBelow(other, one) ? "contains" : null;
}

/** Resolves symlinks in the part of `path` that exists. The rest may be on a disk that is mounted later. */
export function resolveRealPath(path: string): string {
  const absolute = resolve(path);
  try {
    return realpathSync(absolute);
  } catch {
    const parent = dirname(absolute);
    return parent === absolute ? absolute : join(resolveRealPath(parent), basename(absolute));
  }
}

function isBelow(inner: string, outer: string): boolean {
  return inner.startsWith(outer.endsWith("/") ? outer : `${outer}/`);
}
