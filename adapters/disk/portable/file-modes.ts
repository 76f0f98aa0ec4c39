/**
 * File modes on Windows, which stores none.
 *
 * A file there appears to have mode 644 and a directory 755, unless this process has set another mode. That suffices
 * for trees that one command both writes and reads: a download that it verifies, and the temporary copies of `patch`.
 */
import { type BigIntStats, chmodSync, type PathLike, statSync } from "node:fs";
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";
import { IS_WINDOWS } from "../../process/platform.ts";

export const FILE_MODE = 0o644;
export const DIRECTORY_MODE = 0o755;
const PERMISSION_BITS = 0o7777;

/** The modes that differ from the default, by file ID. A worker thread receives a copy when it starts. */
const MODES_KEY = "ciruela.modes";
const emulatedModes =
  (getEnvironmentData(MODES_KEY) as Map<bigint, number> | undefined) ?? new Map<bigint, number>();
if (IS_WINDOWS) setEnvironmentData(MODES_KEY, emulatedModes);

export function permissionsOf(stats: BigIntStats): number {
  if (!IS_WINDOWS) return Number(stats.mode) & PERMISSION_BITS;
  return emulatedModes.get(stats.ino) ?? defaultModeOf(stats);
}

export function emulateMode(stats: BigIntStats, mode: number): void {
  if (mode === defaultModeOf(stats)) emulatedModes.delete(stats.ino);
  else emulatedModes.set(stats.ino, mode);
}

/** Gives a file mode 755 or 644, as a later scan by this process sees it. Use this instead of `chmod`. */
export function setExecutable(file: PathLike, isExecutable: boolean): void {
  const mode = isExecutable ? 0o755 : FILE_MODE;
  chmodSync(file, mode); // On Windows, this only clears the read-only attribute.
  if (IS_WINDOWS) emulateMode(statSync(file, { bigint: true }), mode);
}

function defaultModeOf(stats: BigIntStats): number {
  return stats.isDirectory() ? DIRECTORY_MODE : FILE_MODE;
}
