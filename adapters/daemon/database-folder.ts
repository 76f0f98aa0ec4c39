/**
 * Checks the permissions of the database directory before start-up. If the server once ran as root, root owns some of
 * its subdirectories. Other users must also be kept away from the lock file.
 */
import { accessSync, constants, fchmodSync, fstatSync, openSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type Problem, wholeFile } from "../config/problem.ts";
import { openat } from "../disk/libc.ts";
import { closeQuietly, errnoOf, osErrorName } from "../os-error.ts";

/** The subdirectories to check. We list them by name because a dedicated file system also has a `lost+found`. */
const FOLDERS = ["indexes", "signatures"];
const LOCK = "lock"; // The only file that is opened for writing in place; others are replaced.
const LOCK_MODE = 0o600;
const HOLD = constants.O_RDONLY | constants.O_DIRECTORY;

/**
 * Reports the first path in the database that this process has no permission to write. A read-only or failing disk is
 * not reported here: start-up reports it, and is then retried.
 *
 * @param path  an existing directory
 */
export function databaseProblems(path: string): readonly Problem[] {
  const barred = isBarred(path) ? path : barredBelow(path);
  if (barred === null) return [];
  const mend = `make the server's user the owner of the database: chown -R USER ${path}`;
  return [wholeFile(barred, "cannot be written (EACCES)", mend)];
}

/**
 * Creates the lock file, or makes an existing one private. Any user who can open it, even read-only, could hold the
 * lock and keep the server from starting. Errors are ignored here, because start-up opens the lock again and reports
 * them.
 */
export function guardLock(path: string): void {
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const guard = (lock: number): null => {
    if (fstatSync(lock).isFile()) fchmodSync(lock, LOCK_MODE);
    return null;
  };
  usingOpened(
    () => openSync(path, HOLD),
    (top) => usingOpened(() => openat(top, LOCK, flags, LOCK_MODE), guard),
  );
}

/** Finds an unwritable entry in the database. Opens one directory at a time so that it never follows a symlink. */
function barredBelow(path: string): string | null {
  const own = usingOpened(
    () => openSync(path, HOLD),
    (top) => {
      const name = [LOCK, ...FOLDERS].find((each) => isBarred(join(placeOf(top), each)));
      return name ?? FOLDERS.map((each) => barredIn(top, each)).find((each) => each !== null) ?? null;
    },
  );
  return own === null ? null : join(path, own);
}

function barredIn(top: number, name: string): string | null {
  return usingOpened(
    () => openat(top, name, HOLD | constants.O_NOFOLLOW, 0),
    (folder) => {
      const entries = readdirSync(placeOf(folder), { withFileTypes: true });
      const barred = entries.find((each) => each.isDirectory() && isBarred(join(placeOf(folder), each.name)));
      return barred === undefined ? null : join(name, barred.name);
    },
  );
}

/** Calls `use` with an open descriptor. Returns null on any operating system error, which start-up reports later. */
function usingOpened(open: () => number, use: (directory: number) => string | null): string | null {
  let directory: number | null = null;
  try {
    directory = open();
    return use(directory);
  } catch (error) {
    if (osErrorName(error) !== null) return null;
    throw error;
  } finally {
    if (directory !== null) closeQuietly(directory);
  }
}

function placeOf(directory: number): string {
  return `/proc/self/fd/${directory}`;
}

function isBarred(path: string): boolean {
  try {
    accessSync(path, constants.R_OK | constants.W_OK);
    return false;
  } catch (error) {
    return errnoOf(error) === "EACCES";
  }
}
