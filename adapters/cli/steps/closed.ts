/**
 * Detects local files that are not world-readable, such as private keys. File modes are not transferred, so every user
 * on the servers will be able to read them, and the uploader warns about that.
 */
import type { Stats } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, resolve } from "node:path";
import type { Report } from "../../../kernel/report.ts";

type Scanned = Extract<Report, { type: "scanned" }>;

/**
 * Permission bits that make an entry world-readable: read for a file, read and execute for a directory. The source scan
 * uses the same rule.
 */
const OPEN_FILE = 0o004;
const OPEN_DIRECTORY = 0o005;
const ROOT = "/";

export function isClosed(stats: Stats): boolean {
  const needed = stats.isDirectory() ? OPEN_DIRECTORY : stats.isFile() ? OPEN_FILE : 0;
  return (stats.mode & needed) !== needed;
}

/**
 * Returns true for a directory directly under the temp directory. `mktemp -d` always makes these private, which says
 * nothing about their contents.
 */
export function isTemporary(directory: string): boolean {
  return dirname(resolve(directory)) === resolve(tmpdir());
}

/** Removes the source root from a scan report's list of private entries if the root is a temporary directory. */
export function withoutTemporary(report: Scanned): Scanned {
  if (report.closed[0] !== ROOT || !isTemporary(report.source)) return report;
  return { ...report, closed: report.closed.slice(1), closedCount: report.closedCount - 1 };
}
