/**
 * Files that other users may not read here, such as private keys. On the servers every user may read them, since modes are
 * not transferred; so the uploader warns of them.
 */
import type { Stats } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, resolve } from "node:path";
import type { Report } from "../../../kernel/report.ts";

type Scanned = Extract<Report, { type: "scanned" }>;

/** As the walk of a source judges it: other users need to read a file, and to list a directory and enter it. */
const OPEN_FILE = 0o004;
const OPEN_DIRECTORY = 0o005;
const ROOT = "/";

export function isClosed(stats: Stats): boolean {
  const needed = stats.isDirectory() ? OPEN_DIRECTORY : stats.isFile() ? OPEN_FILE : 0;
  return (stats.mode & needed) !== needed;
}

/** `mktemp -d` closes every directory that it makes: that says nothing about what is in it. */
export function isTemporary(directory: string): boolean {
  return dirname(resolve(directory)) === resolve(tmpdir());
}

/** What was scanned, without the source itself where it is a temporary directory. */
export function withoutTemporary(report: Scanned): Scanned {
  if (report.closed[0] !== ROOT || !isTemporary(report.source)) return report;
  return { ...report, closed: report.closed.slice(1), closedCount: report.closedCount - 1 };
}
