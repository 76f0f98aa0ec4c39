/**
 * Detects local files that are not world-readable, such as private keys. File modes are not transferred, so every user
 * on the servers will be able to read them.
 */
import type { Stats } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, resolve } from "node:path";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import type { ReportOf } from "../report/report-types.ts";
import type { EntryTable } from "./entry-table.ts";

type ScanReport = ReportOf<"scanned">;

/**
 * The permission bits that other users need to read a file, or to list and enter a directory. The source scan uses the same
 * rule.
 */
const WORLD_READABLE_BITS = { file: 0o004, directory: 0o005, link: 0 } as const;
const GROUP_READABLE_BIT = 0o040;
const ROOT = "/";

/** Returns true if this mode denies read access to other users. */
export function isPrivateMode(kind: keyof typeof WORLD_READABLE_BITS, mode: number): boolean {
  return (mode & WORLD_READABLE_BITS[kind]) !== WORLD_READABLE_BITS[kind];
}

export function isPrivateEntry(stats: Stats): boolean {
  if (IS_WINDOWS) return false; // The mode does not reflect access control lists.
  const kind = stats.isDirectory() ? "directory" : stats.isFile() ? "file" : null;
  return kind !== null && isPrivateMode(kind, stats.mode);
}

/**
 * Returns the entries that hide data from everybody but their owner, provided that the tree also has a public file. Without
 * one, the modes are only those of a restrictive umask. The mode of the root says nothing about single files.
 *
 * @param closed the entries that are not world-readable
 */
export function findOwnerOnlyEntries(
  { count, sizeAt, pathAt }: EntryTable,
  closed: readonly ByteString[],
  modeOf: (path: ByteString) => number,
): readonly ByteString[] {
  const closedPaths = new Set<string>(closed.filter((path) => path !== ROOT));
  if (closedPaths.size === 0) return [];
  const hiding = new Set<ByteString>();
  let hasPublicFile = false;
  for (let at = 0; at < count; at++) {
    if (sizeAt(at) === 0) continue;
    const outermost = prefixesOf(pathAt(at)).find((prefix) => closedPaths.has(prefix));
    if (outermost === undefined) hasPublicFile = true;
    else hiding.add(outermost);
  }
  return hasPublicFile ? [...hiding].filter((path) => (modeOf(path) & GROUP_READABLE_BIT) === 0) : [];
}

/** Returns the ancestors of a path below the root, and the path itself. */
function prefixesOf(path: ByteString): readonly ByteString[] {
  return Array.from(
    path.matchAll(/[^/]+/g),
    ({ 0: name, index }) => path.slice(0, index + name.length) as ByteString,
  );
}

/**
 * Returns true for a directory directly under the temp directory. `mktemp -d` always makes these private, which says
 * nothing about their contents.
 */
export function isTemporaryDirectory(directory: string): boolean {
  return dirname(resolve(directory)) === resolve(tmpdir());
}

/**
 * If the scanned source is a temporary directory, removes that directory itself from the report's list of entries that
 * are not world-readable.
 */
export function omitTemporaryRoot(report: ScanReport): ScanReport {
  if (report.closed[0] !== ROOT || !isTemporaryDirectory(report.source)) return report;
  return { ...report, closed: report.closed.slice(1), closedCount: report.closedCount - 1 };
}
