/**
 * Calls syncfs(2), but only where it is equivalent to an fsync of every file. Elsewhere the call fails, and the caller
 * syncs files one by one.
 *
 * On FUSE and network file systems, syncfs only flushes as far as the memory of the daemon or server. Before Linux 5.8,
 * it does not report write-back errors.
 */
import { fsyncSync, statfsSync } from "node:fs";
import { release } from "node:os";
import { ErrnoError, syncfs, waitForWriteBack } from "../../process/libc.ts";

/**
 * The `f_type` values from statfs(2) on which syncfs is reliable. ZFS is excluded because its syncfs can report success
 * on a suspended pool.
 */
const RELIABLE_SYNCFS_TYPES: ReadonlySet<number> = new Set([
  0xef53, // ext2, ext3, ext4
  0x58465342, // XFS
  0x9123683e, // btrfs
  0xf2f52010, // F2FS
  0x01021994, // tmpfs, which has no disk
]);

/**
 * Syncs the whole file system that holds `dir`. Throws `ErrnoError` with ENOTSUP if syncfs is unreliable there, and the
 * caller must then sync each file.
 */
export function syncFileSystem(dir: number): void {
  if (!syncfsReportsErrors(release()) || !RELIABLE_SYNCFS_TYPES.has(statfsSync(`/proc/self/fd/${dir}`).type))
    throw new ErrnoError("ENOTSUP");
  syncfs(dir);
}

/**
 * Throws `ErrnoError` if write-back of the file has failed and the error has not yet been reported through any
 * descriptor.
 */
export function checkWriteBack(fd: number): void {
  try {
    waitForWriteBack(fd);
  } catch (error) {
    if (!(error instanceof ErrnoError) || error.errno !== "ENOSYS") throw error;
    fsyncSync(fd); // Some sandboxes do not implement `sync_file_range`.
  }
}

/**
 * Returns true if syncfs reports write-back errors on this version of Linux.
 * @param version  the output of `uname -r`
 */
export function syncfsReportsErrors(version: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map((part) => Number.parseInt(part, 10));
  return major > 5 || (major === 5 && minor >= 8);
}
