/**
 * Locates and maintains the client's cache files, which store the block hashes of each source directory for its next
 * upload.
 *
 * The files are in `ciruela` under the user's cache directory. They only save time, so all errors here are ignored.
 */
import { createHash } from "node:crypto";
import { mkdirSync, rmSync, lutimesSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, resolve } from "node:path";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { FileName, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type ScanCacheLocation, SCAN_CACHE_SUFFIX } from "../../../kernel/storage/source/digest-cache.ts";
import { cacheDirectoryOf } from "../../process/user-directories.ts";
import { tryOr } from "../../process/io/os-error.ts";

/** Returns ciruela's cache directory, or null if the user has no cache directory. */
export function clientCacheDirectory(): string | null {
  try {
    const { env } = process;
    const directory = cacheDirectoryOf(env) ?? cacheDirectoryOf({ HOME: homedir() });
    return directory !== null && isAbsolute(directory) ? directory : null;
  } catch {
    return null; // HOME is unset and the user has no passwd entry.
  }
}

/** Returns the cache file for a source directory, or null if the user has no cache directory. */
export function scanCacheFileOf(source: RootName): ScanCacheLocation | null {
  return tryOr(null, () => cacheFileFor(resolve(source))); // The working directory may have been removed.
}

/** Returns the cache file for the last index of a virtual path on the cluster with these hosts, in any order. */
export function indexCacheFileOf(
  hosts: readonly string[],
  port: number,
  path: VPath,
): ScanCacheLocation | null {
  return cacheFileFor(`index of ${JSON.stringify([path, port, ...hosts.toSorted()])}`);
}

function cacheFileFor(key: string): ScanCacheLocation | null {
  const directory = clientCacheDirectory();
  const name = createHash("sha256").update(key).digest("hex").slice(0, FILE_NAME_HEX_DIGITS);
  return directory === null
    ? null
    : { directory: directory as RootName, file: `${name}${SCAN_CACHE_SUFFIX}` as FileName };
}
const FILE_NAME_HEX_DIGITS = 32;

/** Creates the cache directory and its parent, but never a missing home directory. */
export function createCacheDirectory({ directory }: ScanCacheLocation): void {
  // If this fails, either the directory already exists, or it cannot be created and the upload runs without a cache.
  for (const each of [dirname(directory), directory]) tryOr(null, () => mkdirSync(each, { mode: 0o700 }));
}

/** Updates a cache file's modification time when it is used, because the oldest files are evicted first. */
export function touchCacheFile({ directory, file }: ScanCacheLocation): void {
  tryOr(null, () => lutimesSync(join(directory, file), new Date(), new Date())); // The file may not exist yet.
}

export function deleteCacheFile({ directory, file }: ScanCacheLocation): void {
  // If a stale scan cache cannot be deleted, uploads keep failing until the user passes `--no-cache`.
  tryOr(null, () => rmSync(join(directory, file), { force: true }));
}
