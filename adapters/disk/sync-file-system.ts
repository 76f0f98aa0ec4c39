/**
 * syncfs, where it does what an fsync of every file would. Elsewhere it is refused, and files are synced one by one: over
 * FUSE and the network it ends in the memory of the program or server behind, and before Linux 5.8 it reports no lost data.
 */
import { fsyncSync, statfsSync } from "node:fs";
import { release } from "node:os";
import { ErrnoError, syncfs, waitWritten } from "./libc.ts";

/** `f_type` as statfs(2) lists it. ZFS is left out because its syncfs can report success on a suspended pool. */
const REACHES_THE_DISK: ReadonlySet<number> = new Set([
  0xef53, // ext2, ext3, ext4
  0x58465342, // XFS
  0x9123683e, // btrfs
  0xf2f52010, // F2FS
  0x01021994, // tmpfs, which has no disk
]);

/** Throws `ErrnoError` with ENOTSUP where files have to be synced one by one. */
export function syncFileSystem(dir: number): void {
  if (!tellsLosses(release()) || !REACHES_THE_DISK.has(statfsSync(`/proc/self/fd/${dir}`).type))
    throw new ErrnoError("ENOTSUP");
  syncfs(dir);
}

/** Throws `ErrnoError` where write-back of the file has failed and no descriptor of it was told yet. */
export function checkWritten(fd: number): void {
  try {
    waitWritten(fd);
  } catch (error) {
    if (!(error instanceof ErrnoError) || error.errno !== "ENOSYS") throw error;
    fsyncSync(fd); // some sandboxes have no other way to ask
  }
}

/** @param version  of Linux, as `uname -r` prints it */
export function tellsLosses(version: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map((part) => Number.parseInt(part, 10));
  return major > 5 || (major === 5 && minor >= 8);
}
