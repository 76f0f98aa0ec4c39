/** The absolute paths by which a user may refer to a local directory. */
import { realpathSync } from "node:fs";
import { resolve, sep } from "node:path";

/** Returns the path as written and with symbolic links resolved, with `/` as the separator. */
export function absolutePathsOf(directory: string): readonly string[] {
  try {
    const paths = new Set([resolve(directory), realpathSync(directory)]);
    return [...paths].map((path) => path.replaceAll(sep, "/"));
  } catch {
    return []; // The scan reports a directory that has vanished.
  }
}
