/**
 * Checks the permissions of the database directory before start-up. If the server once ran as root, root owns some of
 * its subdirectories. Other users must also be kept away from the lock file.
 */
import { constants, fchmodSync, fstatSync, openSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import { openat } from "../../process/libc.ts";
import { closeQuietly, osErrorName, isAccessDenied } from "../../process/io/os-error.ts";

/**
 * The database subdirectories whose permissions we check. They are named explicitly so that we skip `lost+found` on a
 * dedicated file system.
 */
const SUBDIRECTORIES = ["indexes", "signatures"];
const LOCK_FILE = "lock"; // The only file that is opened for writing in place; others are replaced.
const LOCK_MODE = 0o600;
const OPEN_DIRECTORY_FLAGS = constants.O_RDONLY | constants.O_DIRECTORY;

/**
 * Reports the first path in the database that this process has no permission to write. A read-only or failing disk is
 * not reported here: start-up reports it, and is then retried.
 *
 * @param path  an existing directory
 */
export function databaseProblems(path: string): readonly ConfigProblem[] {
  const unwritable = isAccessDenied(path) ? path : findUnwritableEntry(path);
  if (unwritable === null) return [];
  const remedy = `make the server's user the owner of the database: chown -R USER ${path}`;
  return [fileProblem(unwritable, "cannot be written (EACCES)", remedy)];
}

/**
 * Creates the lock file, or makes an existing one private. Any user who can open it, even read-only, could hold the
 * lock and keep the server from starting. Errors are ignored here, because start-up opens the lock again and reports
 * them.
 */
export function restrictLockFile(path: string): void {
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const guard = (lock: number): null => {
    if (fstatSync(lock).isFile()) fchmodSync(lock, LOCK_MODE);
    return null;
  };
  withDescriptor(
    () => openSync(path, OPEN_DIRECTORY_FLAGS),
    (top) => withDescriptor(() => openat(top, LOCK_FILE, flags, LOCK_MODE), guard),
  );
}

/** Finds an unwritable entry in the database. Opens one directory at a time so that it never follows a symlink. */
function findUnwritableEntry(path: string): string | null {
  const own = withDescriptor(
    () => openSync(path, OPEN_DIRECTORY_FLAGS),
    (top) => {
      const name = [LOCK_FILE, ...SUBDIRECTORIES].find((each) => isAccessDenied(join(procPathOf(top), each)));
      return (
        name ??
        SUBDIRECTORIES.map((each) => findUnwritableSubdirectory(top, each)).find((each) => each !== null) ??
        null
      );
    },
  );
  return own === null ? null : join(path, own);
}

function findUnwritableSubdirectory(top: number, name: string): string | null {
  return withDescriptor(
    () => openat(top, name, OPEN_DIRECTORY_FLAGS | constants.O_NOFOLLOW, 0),
    (directory) => {
      const entries = readdirSync(procPathOf(directory), { withFileTypes: true });
      const unwritable = entries.find(
        (each) => each.isDirectory() && isAccessDenied(join(procPathOf(directory), each.name)),
      );
      return unwritable === undefined ? null : join(name, unwritable.name);
    },
  );
}

/**
 * Opens a directory and calls `use` with its descriptor. Returns null on an operating system error, because a later
 * start-up step reports that error.
 */
function withDescriptor(open: () => number, use: (directory: number) => string | null): string | null {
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

function procPathOf(directory: number): string {
  return `/proc/self/fd/${directory}`;
}
