/**
 * Detects local files that are not world-readable, such as private keys. File modes are not transferred, so every user
 * on the servers will be able to read them, and the uploader warns about that.
 */
import type { Stats } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, resolve } from "node:path";
import { IS_WINDOWS } from "../../process/platform.ts";
import type { ReportOf } from "../report/reporter.ts";

type ScanReport = ReportOf<"scanned">;

/**
 * Permission bits that make an entry world-readable: read for a file, read and execute for a directory. The source scan
 * uses the same rule.
 */
const PUBLIC_FILE_MODE = 0o004;
const PUBLIC_DIRECTORY_MODE = 0o005;
const ROOT = "/";

export function isPrivateEntry(stats: Stats): boolean {
  if (IS_WINDOWS) return false; // The mode does not reflect access control lists.
  const needed = stats.isDirectory() ? PUBLIC_DIRECTORY_MODE : stats.isFile() ? PUBLIC_FILE_MODE : 0;
  return (stats.mode & needed) !== needed;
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
