/** Types of file systems, by the magic numbers of statfs(2), as far as they decide whether timestamps can be trusted. */

/** A directory of an overlay has the timestamps of one layer and the names of all. */
export const OVERLAY = 0x794c7630;

/** Timestamps and inode numbers are assigned by this machine: ext2 to 4, XFS, Btrfs, F2FS, ZFS, bcachefs, tmpfs, and overlays. */
export const LOCAL: ReadonlySet<number> = new Set([
  0xef53,
  0x58465342,
  0x9123683e,
  0xf2f52010,
  0x2fc12fc1,
  0xca451a4e,
  0x01021994,
  OVERLAY,
]);
