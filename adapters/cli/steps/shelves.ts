/**
 * Where a client keeps digests for its next upload of a directory: `ciruela` in the user's cache folder, a file a directory. They
 * save time and nothing else, so that whatever goes wrong here is no trouble.
 */
import { createHash } from "node:crypto";
import { mkdirSync, rmSync, lutimesSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, resolve } from "node:path";
import type { VPath } from "../../../kernel/ids.ts";
import type { FileName, RootName } from "../../../kernel/storage/call.ts";
import { type Shelf, SHELF_SUFFIX } from "../../../kernel/storage/known-digests.ts";

/** Of this program; null where the user has no cache folder. */
export function cacheFolder(): string | null {
  try {
    const { XDG_CACHE_HOME: given = "" } = process.env;
    // Another one than an absolute path is to be ignored: XDG Base Directory Specification.
    const caches = isAbsolute(given) ? given : join(homedir(), ".cache");
    return isAbsolute(caches) ? join(caches, "ciruela") : null;
  } catch {
    return null; // neither HOME nor an entry for the user
  }
}

/** Null where the user has no such folder. */
export function shelfOf(source: RootName): Shelf | null {
  try {
    return shelfNamed(resolve(source));
  } catch {
    return null; // no working directory
  }
}

/** For the last index of a virtual path, in whichever cluster: another one's is only of less use. */
export function shelfOfPath(path: VPath): Shelf | null {
  return shelfNamed(`index of ${path}`);
}

function shelfNamed(what: string): Shelf | null {
  const folder = cacheFolder();
  const name = createHash("sha256").update(what).digest("hex").slice(0, NAME_DIGITS);
  return folder === null ? null : { folder: folder as RootName, file: `${name}${SHELF_SUFFIX}` as FileName };
}
const NAME_DIGITS = 32;

/** With the folder of all caches, and no home where there is none. */
export function makeFolder({ folder }: Shelf): void {
  for (const each of [dirname(folder), folder]) {
    try {
      mkdirSync(each, { mode: 0o700 });
    } catch {
      // It is there, or nothing is kept.
    }
  }
}

/** A shelf that is read and need not be written counts as new: the oldest ones are deleted first. */
export function renewShelf({ folder, file }: Shelf): void {
  try {
    lutimesSync(join(folder, file), new Date(), new Date());
  } catch {
    // It is not there yet.
  }
}

/** A file has other bytes than its digest says, with the same times: so may others. */
export function clearShelf({ folder, file }: Shelf): void {
  try {
    rmSync(join(folder, file), { force: true });
  } catch {
    // The next upload fails like this one, until it has `--no-cache`.
  }
}
