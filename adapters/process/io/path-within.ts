/** Tests whether one local path lies inside another, by their text alone. Symbolic links are not followed. */
import { isAbsolute, relative, sep } from "node:path";

/**
 * Returns `path` relative to `directory`, with `/` as the separator on every system, or null if it is outside. The
 * directory itself is the empty string.
 */
export function pathWithin(directory: string, path: string): string | null {
  const inner = relative(directory, path);
  const parts = inner.split(sep);
  return parts[0] === ".." || isAbsolute(inner) ? null : parts.join("/");
}
