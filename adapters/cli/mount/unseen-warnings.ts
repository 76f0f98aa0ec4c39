/**
 * Passes the warnings about files from a background upload to the next command for the same mount point. That upload
 * starts after `umount`, and can write only to the mount's log, which users rarely read after a success.
 */
import { existsSync } from "node:fs";
import { printWarning, type Reporter, type Warning } from "../../client/report/reporter.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import type { MountStateDirectory } from "../../mount/lifecycle/state-directory.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { readUtf8, writeUtf8 } from "../../process/io/utf8-file.ts";

export function saveUnseenWarnings(
  { warnings: file }: MountStateDirectory,
  warnings: readonly Warning[],
): void {
  // If the disk is full, the log may still have them.
  if (warnings.length > 0) tryOr(null, () => writeUtf8(file, `${JSON.stringify(warnings)}\n`));
}

export function hasUnseenWarnings({ warnings }: MountStateDirectory): boolean {
  return existsSync(warnings);
}

export function printUnseenWarnings({ warnings: file }: MountStateDirectory, reporter: Reporter): void {
  const warnings = tryOr([], () => JSON.parse(readUtf8(file)) as readonly Warning[]);
  for (const warning of warnings) printWarning(reporter, warning);
  if (warnings.length > 0) removeQuietly(file);
}
