/** The database folder before a start: if the server once ran as root, root owns folders in it; other users must not reach its lock. */
import { accessSync, constants, fchmodSync, fstatSync, openSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type Problem, wholeFile } from "../config/problem.ts";
import { openat } from "../disk/libc.ts";
import { closeQuietly, errnoOf, osErrorName } from "../os-error.ts";

/** By name, since a file system of its own also has a `lost+found`. */
const FOLDERS = ["indexes", "signatures"];
const LOCK = "lock"; // opened for writing as it is; other files are replaced
const LOCK_MODE = 0o600;
const HOLD = constants.O_RDONLY | constants.O_DIRECTORY;

/**
 * The first place in which this program may not write, or none. A read-only or failing disk is not reported here: the start
 * reports it, and is tried again.
 *
 * @param path  a folder that is there
 */
export function databaseProblems(path: string): readonly Problem[] {
  const barred = isBarred(path) ? path : barredBelow(path);
  if (barred === null) return [];
  const mend = `make the server's user the owner of the database: chown -R USER ${path}`;
  return [wholeFile(barred, "cannot be written (EACCES)", mend)];
}

/**
 * Makes the lock, or takes an existing one away from other users: a user who can open it, if only for reading, can hold it and keep
 * the server from starting. What goes wrong here is reported by the start, which opens the lock again.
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

/** No link in a database is followed: its directories are opened one by one, and a name is looked up in them. */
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

/** Null when the directory is not there yet, or the disk says no: then the start tells it. */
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
