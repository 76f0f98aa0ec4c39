/** The statfs(2) magic numbers that we need in order to decide whether a file system's timestamps can be trusted. */

/** Magic number of overlayfs, where a directory has the timestamps of one layer but the entries of all layers. */
const OVERLAYFS_MAGIC = 0x794c7630;
export const TMPFS_MAGIC = 0x01021994;

/**
 * File systems whose timestamps and inode numbers are assigned locally: ext2 to ext4, XFS, Btrfs, F2FS, ZFS, bcachefs,
 * tmpfs and overlayfs.
 */
export const LOCAL_FILE_SYSTEM_TYPES: ReadonlySet<number> = new Set([
  0xef53,
  0x58465342,
  0x9123683e,
  0xf2f52010,
  0x2fc12fc1,
  0xca451a4e,
  TMPFS_MAGIC,
  OVERLAYFS_MAGIC,
]);

/** The entries of a file system whose unchanged timestamps prove unchanged contents. */
export type TimestampTrust = "all" | "except_directories" | "none";

export function timestampTrustOf(type: number): TimestampTrust {
  if (type === OVERLAYFS_MAGIC) return "except_directories";
  return LOCAL_FILE_SYSTEM_TYPES.has(type) ? "all" : "none";
}
