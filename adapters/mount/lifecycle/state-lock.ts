/**
 * The lock on a mount's state directory. The owner is the mount's process, or a command that runs while nothing is
 * mounted.
 *
 * A command that uploads on behalf of a mount shares the mount's lock. No other process can then take the directory
 * until both have exited, even if one of them is killed.
 */
import { fstatSync, mkdirSync, openSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { flockExclusive, flockShared } from "../../process/libc.ts";
import { closeQuietly, osErrorName } from "../../process/io/os-error.ts";

export type StateDirectoryLock = {
  /**
   * Takes the lock until this process exits. Returns false if another process is serving the mount or uploading its
   * changes.
   */
  lock(): boolean;
  /**
   * Shares the mount's lock, and returns a function that releases the share. Returns null if the mount runs an older
   * release that does not share its lock.
   */
  joinLock(): (() => void) | null;
  /** Returns true if any process holds the lock. */
  isLocked(): boolean;
};

export function openStateLock(stateDirectory: string): StateDirectoryLock {
  const path = join(stateDirectory, "lock");
  return {
    lock() {
      createDirectory(stateDirectory);
      return tryLock(path, [flockExclusive, flockShared]) !== null;
    },
    joinLock() {
      const file = tryLock(path, [flockShared]);
      return file === null ? null : () => closeQuietly(file);
    },
    isLocked() {
      const file = tryLock(path, [flockExclusive]);
      if (file !== null) closeQuietly(file);
      return file === null;
    },
  };
}

/**
 * Creates the directory unless it exists. A recursive `mkdirSync` of the directory itself would call stat(2) after EEXIST, and
 * throw ENOENT if the previous owner removed the directory between the two calls.
 */
function createDirectory(directory: string): void {
  mkdirSync(dirname(directory), { recursive: true, mode: 0o700 });
  try {
    mkdirSync(directory, { mode: 0o700 });
  } catch (error) {
    if (osErrorName(error) !== "EEXIST") throw error;
  }
}

/**
 * Locks a file and returns the descriptor that holds the lock. Returns null if another process holds it or has just
 * removed the directory.
 */
function tryLock(path: string, steps: readonly ((file: number) => void)[]): number | null {
  let file: number | null = null;
  try {
    file = openSync(path, "a+");
    for (const step of steps) step(file);
    if (statSync(path).ino === fstatSync(file).ino) return file;
  } catch (error) {
    const name = osErrorName(error);
    if (name !== "EAGAIN" && name !== "ENOENT") {
      if (file !== null) closeQuietly(file);
      throw error;
    }
  }
  if (file !== null) closeQuietly(file);
  return null;
}
