/**
 * Directories that a program leaves open for a later one. Threads share the list, since a descriptor is the process's: the thread
 * that has taken its number out of the list closes it.
 */
import { constants, fstatSync } from "node:fs";
import type { Handle } from "../../kernel/storage/call.ts";
import { closeQuietly } from "../os-error.ts";
import { openat } from "./libc.ts";

const FLAGS = constants.O_RDONLY | constants.O_DIRECTORY | 0o2000000; // O_CLOEXEC, absent from Node's list
/** More stages than a server fills at once. */
const WATCHES_MAX = 64;
export const WATCHES_BYTES = WATCHES_MAX * Int32Array.BYTES_PER_ELEMENT;

export type Watches = {
  /** Opens a directory once more. Where the list is full, it is not. */
  add(dir: number): void;
  /** What was opened of this directory, now the caller's; undefined when nothing is. */
  take(dir: number): Handle | undefined;
  /** Closes all. */
  end(): void;
};

/** @param list  zeros, `WATCHES_BYTES` long */
export function createWatches(list: ArrayBuffer | SharedArrayBuffer): Watches {
  const slots = new Int32Array(list);

  /** The descriptor in a slot, if it is wanted. By then another thread may have taken it. */
  function takeIf(at: number, isWanted: (fd: number) => boolean): number | null {
    const fd = Atomics.load(slots, at);
    return fd !== 0 && isWanted(fd) && Atomics.compareExchange(slots, at, fd, 0) === fd ? fd : null;
  }
  function isWatchOf(at: number, dir: number): boolean {
    const fd = Atomics.load(slots, at);
    return fd !== 0 && isSame(fd, dir);
  }
  function drop(isUnused: (fd: number) => boolean): void {
    for (let at = 0; at < slots.length; at++) {
      const fd = takeIf(at, isUnused);
      if (fd !== null) closeQuietly(fd);
    }
  }

  return {
    add(dir) {
      drop(isRemoved); // of stages that were given up
      if (slots.some((_, at) => isWatchOf(at, dir))) return; // that one knows of all that was lost since
      const fd = openat(dir, ".", FLAGS, 0);
      for (let at = 0; at < slots.length; at++) if (Atomics.compareExchange(slots, at, 0, fd) === 0) return;
      closeQuietly(fd);
    },
    take(dir) {
      for (let at = 0; at < slots.length; at++) {
        const fd = takeIf(at, (each) => isSame(each, dir));
        if (fd === null) continue;
        if (isSame(fd, dir)) return fd as Handle;
        closeQuietly(fd); // between the look and the taking the number became another directory's
      }
      return undefined;
    },
    end: () => drop(() => true),
  };
}

function isSame(one: number, other: number): boolean {
  const [a, b] = [lookAt(one), lookAt(other)];
  return a !== null && b !== null && a.ino === b.ino && a.dev === b.dev;
}

function isRemoved(fd: number): boolean {
  return lookAt(fd)?.nlink === 0n;
}

/** Null where another thread has closed it meanwhile. */
function lookAt(fd: number): { readonly dev: bigint; readonly ino: bigint; readonly nlink: bigint } | null {
  try {
    return fstatSync(fd, { bigint: true });
  } catch {
    return null;
  }
}
