/**
 * Detects a working directory that has been removed. In that case `.` can still be opened, but it is empty and nothing
 * can be created in it.
 */
import { isAbsolute } from "node:path";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";

/** Returns true if the path is relative and the working directory has been removed. */
export function isInRemovedWorkingDirectory(path: string): boolean {
  if (isAbsolute(path)) return false;
  try {
    process.cwd();
    return false;
  } catch (error) {
    return errnoOf(error) === "ENOENT";
  }
}

/** Returns the working directory, or null if it has been removed or cannot be determined. */
export function workingDirectory(): string | null {
  return tryOr(null, () => process.cwd());
}
