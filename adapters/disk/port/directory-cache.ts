/**
 * The directories of the database that a thread keeps open (`kernel/storage/io/database-directory.ts`).
 *
 * An operator may delete or replace one at any time, so each lookup compares it with the inode that is now at its path. That
 * is safe because the open descriptor prevents reuse of the inode number.
 */
import { constants } from "node:fs";
import type { Handle } from "../../../kernel/storage/io/syscall-types.ts";
import { loadStatByFd, tryLoadStat, tryOpenat } from "../../process/libc.ts";
import { lastStat } from "../linux/stat.ts";

/** Enough for five configured directories that receive uploads at the same time. */
const DIRECTORIES_MAX = 16;
const FLAGS = constants.O_RDONLY | constants.O_DIRECTORY | 0o2000000; // O_CLOEXEC

/** @param retire  closes a handle once no routine can be using it */
export function createDirectoryCache(retire: (handle: Handle) => void) {
  const cached = new Map<string, { readonly handle: Handle; readonly identity: string }>();
  let hasOverflowed = false;

  function clear(): void {
    for (const { handle } of cached.values()) retire(handle);
    cached.clear();
    hasOverflowed = false;
  }

  return {
    /** Returns the new descriptor, or null if the directory was not added. */
    add(root: Handle, path: string, dir: Handle): Handle | null {
      hasOverflowed = cached.size >= DIRECTORIES_MAX;
      if (hasOverflowed || cached.has(`${root}/${path}`)) return null;
      loadStatByFd(dir);
      const handle = tryOpenat(dir, ".", FLAGS, 0) as Handle;
      if (handle < 0) return null;
      cached.set(`${root}/${path}`, { handle, identity: lastStat.identity() });
      return handle;
    },
    find(root: Handle, path: string): Handle | undefined {
      const found = cached.get(`${root}/${path}`);
      if (found === undefined) return undefined;
      if (tryLoadStat(root, path) && lastStat.identity() === found.identity) return found.handle;
      cached.delete(`${root}/${path}`);
      retire(found.handle);
      return undefined;
    },
    /** Empties a cache that had to refuse a directory, so that it follows the directories that are in use. */
    onIdle(): void {
      if (hasOverflowed) clear();
    },
    clear,
  };
}
