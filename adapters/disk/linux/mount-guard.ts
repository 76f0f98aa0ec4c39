/**
 * Detects that a name is a mount point, so that a walk can stop there.
 *
 * Device numbers cannot do this: a bind mount has the device of its parent, while Btrfs subvolumes and files on overlayfs do not.
 * `openat2` with RESOLVE_NO_XDEV could, but systemd's `RestrictSUIDSGID=`, which our unit sets, disables it. So the guard uses
 * STATX_ATTR_MOUNT_ROOT (Linux 5.8), and falls back to the mount IDs in /proc where `statx` does not report that attribute.
 */
import { basename } from "node:path";
import { loadCachedStatAt, loadStatByFd } from "../../process/libc.ts";
import { mountIdOf, mountPointsBelow, readMountTable } from "./mount-table.ts";
import { lastStat } from "./stat.ts";

export type MountGuard = {
  /**
   * Checks a name before it is opened, without contacting the mounted file system, which may hang. Returns false if
   * unknown.
   */
  isMountPoint(dir: number, name: string): boolean;
  /**
   * Returns true if opening `name` in `dir` as `fd` crossed a mount point. Leaves the status of `fd` in `lastStat`.
   * @param isStrict  whether the fallback must also detect a mount that is newer than its cached table
   */
  hasCrossed(dir: number, name: string, fd: number, isStrict: boolean): boolean;
};

const TABLE_AGE_MS_MAX = 1_000;

/**
 * @param mountRootFlag  returns STATX_ATTR_MOUNT_ROOT of the last stat call, or null if Linux does not report it
 * @param tableAgeMsMax  how long the fallback caches the mount table
 */
export function createMountGuard(
  mountRootFlag: () => boolean | null = lastStat.isMountRoot,
  tableAgeMsMax = TABLE_AGE_MS_MAX,
): MountGuard {
  let mountNames: ReadonlySet<string> = new Set();
  let readAt = -Infinity;

  /**
   * Returns true if any mount point has this base name. This cheap filter avoids two reads of /proc for nearly every
   * file.
   */
  function isNameOfMount(name: string): boolean {
    if (performance.now() - readAt >= tableAgeMsMax) {
      mountNames = new Set(readMountTable().map(({ path }) => basename(path)));
      readAt = performance.now();
    }
    return mountNames.has(name);
  }

  return {
    isMountPoint(dir, name) {
      return loadCachedStatAt(dir, name) && mountRootFlag() === true;
    },
    hasCrossed(dir, name, fd, isStrict) {
      loadStatByFd(fd);
      const flag = mountRootFlag();
      if (flag !== null) return flag;
      if (!isStrict && !isNameOfMount(name)) return false;
      const id = mountIdOf(fd);
      return id === null ? mountPointsBelow(dir).includes(`/${name}`) : id !== mountIdOf(dir);
    },
  };
}
