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
import type { VPath } from "../../../kernel/ids.ts";
import type { FileName, RootName } from "../../../kernel/storage/call.ts";
import { type Shelf, SHELF_SUFFIX } from "../../../kernel/storage/known-digests.ts";

/** Returns ciruela's cache directory, or null if the user has no cache directory. */
export function cacheFolder(): string | null {
  try {
    const { XDG_CACHE_HOME: given = "" } = process.env;
    // The XDG Base Directory Specification requires that a relative path be ignored.
    const caches = isAbsolute(given) ? given : join(homedir(), ".cache");
    return isAbsolute(caches) ? join(caches, "ciruela") : null;
  } catch {
    return null; // HOME is unset and the user has no passwd entry.
  }
}

/** Returns the cache file for a source directory, or null if the user has no cache directory. */
export function shelfOf(source: RootName): Shelf | null {
  try {
    return shelfNamed(resolve(source));
  } catch {
    return null; // The working directory was removed.
  }
}

/**
 * Returns the cache file for the last index of a virtual path. All clusters share it, since another cluster's index
 * only makes the delta larger.
 */
export function shelfOfPath(path: VPath): Shelf | null {
  return shelfNamed(`index of ${path}`);
}

function shelfNamed(what: string): Shelf | null {
  const folder = cacheFolder();
  const name = createHash("sha256").update(what).digest("hex").slice(0, NAME_DIGITS);
  return folder === null ? null : { folder: folder as RootName, file: `${name}${SHELF_SUFFIX}` as FileName };
}
const NAME_DIGITS = 32;

/** Creates the cache directory and its parent, but never a missing home directory. */
export function makeFolder({ folder }: Shelf): void {
  for (const each of [dirname(folder), folder]) {
    try {
      mkdirSync(each, { mode: 0o700 });
    } catch {
      // Either the directory already exists, or nothing will be cached.
    }
  }
}

/** Updates a cache file's modification time when it is used, because the oldest files are evicted first. */
export function renewShelf({ folder, file }: Shelf): void {
  try {
    lutimesSync(join(folder, file), new Date(), new Date());
  } catch {
    // The cache file does not exist yet.
  }
}

/**
 * Deletes a cache file after a source file changed without a change in its timestamps, since other cached hashes may be
 * stale too.
 */
export function clearShelf({ folder, file }: Shelf): void {
  try {
    rmSync(join(folder, file), { force: true });
  } catch {
    // If the cache file cannot be deleted, uploads keep failing until the user passes `--no-cache`.
  }
}
