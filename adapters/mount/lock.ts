/**
 * One process owns the folder of a mount: that of the mount, or a command that finds none. A command that uploads for a mount joins its
 * lock, so the folder gets no other owner before both have ended, also if one of them is killed.
 */
import { fstatSync, mkdirSync, openSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { flockExclusive, flockShared } from "../disk/libc.ts";
import { closeQuietly, osErrorName } from "../os-error.ts";

export type FolderLock = {
  /** False while another process has the mount, or uploads its changes. It lasts as long as this process. */
  lock(): boolean;
  /** Joins the lock of the mount, until what it returns is called. Null: that of an earlier release shares its lock with no command. */
  joinLock(): (() => void) | null;
  /** Whether a process has locked it. */
  isLocked(): boolean;
};

export function openLock(folder: string): FolderLock {
  const path = join(folder, "lock");
  return {
    lock() {
      createDirectory(folder);
      return locked(path, [flockExclusive, flockShared]) !== null;
    },
    joinLock() {
      const file = locked(path, [flockShared]);
      return file === null ? null : () => closeQuietly(file);
    },
    isLocked() {
      const file = locked(path, [flockExclusive]);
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

/** The lock lasts until it is closed. Null: another process has it, or has just removed the folder. */
function locked(path: string, steps: readonly ((file: number) => void)[]): number | null {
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
