/**
 * Separates the manual from the tools that build its web site, which share the directory `docs`. Everything that copies or
 * walks that directory must skip the tools, because they include a `node_modules` and the built site.
 */
import { readdirSync } from "node:fs";
import { basename, posix } from "node:path";

export const SITE_TOOL_NAMES: readonly string[] = [
  ".vitepress",
  "node_modules",
  "package.json",
  "package-lock.json",
];

/** A filter for `cpSync`. It examines only the last component, because a rejected directory is not entered. */
export function isManualEntry(path: string): boolean {
  return !SITE_TOOL_NAMES.includes(basename(path));
}

/** Returns the sorted paths of the manual's files, each starting with `directory`. */
export function listManualFiles(directory = "docs"): readonly string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter(({ name }) => isManualEntry(name))
    .flatMap((entry) => {
      const path = posix.join(directory, entry.name);
      return entry.isDirectory() ? listManualFiles(path) : [path];
    })
    .toSorted((a, b) => (a < b ? -1 : 1));
}
