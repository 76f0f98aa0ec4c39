/**
 * Detects local files that are not world-readable, such as private keys. File modes are not transferred, so every user
 * on the servers will be able to read them, and the uploader warns about that.
 */
import type { Stats } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, resolve } from "node:path";
import { IS_WINDOWS } from "../../process/platform.ts";
import type { ReportOf } from "../report/report-types.ts";

type ScanReport = ReportOf<"scanned">;

/**
 * The permission bits that other users need to read a file, or to list and enter a directory. The source scan uses the same
 * rule.
 */
const WORLD_READABLE_BITS = { file: 0o004, directory: 0o005, link: 0 } as const;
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
