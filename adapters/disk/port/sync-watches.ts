/**
 * Directory descriptors that one storage routine leaves open for a later one. A syncfs on such a descriptor reports
 * every write-back error since it was opened.
 *
 * Descriptors belong to the process, so all threads share one table. The thread that atomically removes a descriptor
 * from the table owns it and must close it.
 */
import { constants, fstatSync } from "node:fs";
import type { Handle } from "../../../kernel/storage/io/syscall-types.ts";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import { openat } from "../../process/libc.ts";

/** Flags for opening a directory. 0o2000000 is O_CLOEXEC, which Node's `fs.constants` does not include. */
const FLAGS = constants.O_RDONLY | constants.O_DIRECTORY | 0o2000000;

/** @param list  `SYNC_WATCH_TABLE_BYTES` of zeroed memory, in which the table of descriptors is stored */
export function createSyncWatches(list: ArrayBuffer | SharedArrayBuffer) {
  const slots = new Int32Array(list);

  /**
   * Atomically takes the descriptor in a slot if it satisfies `isWanted`. Returns null if another thread takes it
   * first.
   */
  function takeIf(at: number, isWanted: (fd: number) => boolean): number | null {
    const fd = Atomics.load(slots, at);
    return fd !== 0 && isWanted(fd) && Atomics.compareExchange(slots, at, fd, 0) === fd ? fd : null;
  }
  function isWatchOf(at: number, dir: number): boolean {
    const fd = Atomics.load(slots, at);
    return fd !== 0 && isSameFile(fd, dir);
  }
  function closeWhere(isUnused: (fd: number) => boolean): void {
    for (let at = 0; at < slots.length; at++) {
      const fd = takeIf(at, isUnused);
      if (fd !== null) closeQuietly(fd);
    }
  }

  return {
    /** Opens a second descriptor for the directory and stores it. Does nothing if the table is full. */
    add(dir: number): void {
      closeWhere(isRemoved); // Close the descriptors of abandoned stages.
      // If we already hold a descriptor for this directory, keep it: a syncfs on it reports all write errors since it
      // was opened.
      if (slots.some((_, at) => isWatchOf(at, dir))) return;
      const fd = openat(dir, ".", FLAGS, 0);
      for (let at = 0; at < slots.length; at++) if (Atomics.compareExchange(slots, at, 0, fd) === 0) return;
      closeQuietly(fd);
    },
    /** Removes the stored descriptor for this directory and gives it to the caller. Returns undefined if there is none. */
    take(dir: number): Handle | undefined {
      for (let at = 0; at < slots.length; at++) {
        const fd = takeIf(at, (each) => isSameFile(each, dir));
        if (fd === null) continue;
        if (isSameFile(fd, dir)) return fd as Handle;
        closeQuietly(fd); // The descriptor number was reused for another directory between the check and the swap.
      }
      return undefined;
    },
    /** Closes all stored descriptors. */
    closeAll: () => closeWhere(() => true),
  };
}

function isSameFile(one: number, other: number): boolean {
  const [a, b] = [tryFstat(one), tryFstat(other)];
  return a !== null && b !== null && a.ino === b.ino && a.dev === b.dev;
}

function isRemoved(fd: number): boolean {
  return tryFstat(fd)?.nlink === 0n;
}

/** Returns the descriptor's status, or null if another thread has closed it in the meantime. */
function tryFstat(fd: number): { readonly dev: bigint; readonly ino: bigint; readonly nlink: bigint } | null {
  return tryOr(null, () => fstatSync(fd, { bigint: true }));
}
