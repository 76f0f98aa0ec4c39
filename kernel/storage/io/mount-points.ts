/**
 * Lets a comparison of a tree with its index skip mounted volumes. Their files do not belong to the image, and do not
 * count as corruption.
 */
import type { ByteString } from "../../core/base/text.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "./syscall-types.ts";
import { listMounts } from "./syscalls.ts";
import type { IndexDirectory } from "./index-directories.ts";

/** The mount points inside a tree, as paths like `/a/b` relative to its root. */
export type MountPoints = readonly ByteString[];

export const NO_MOUNTS: MountPoints = [];

export function isMounted(mounts: MountPoints, { prefix }: IndexDirectory, name: FileName): boolean {
  return mounts.length > 0 && mounts.includes(`${prefix}${name}` as ByteString);
}

/**
 * Returns true if the name is a mount point or an ancestor of one. An operator has to create these directories if the
 * image does not contain them.
 */
export function leadsToMount(mounts: MountPoints, { prefix }: IndexDirectory, name: FileName): boolean {
  return mounts.some((path) => `${path}/`.startsWith(`${prefix}${name}/`));
}

/**
 * Runs a comparison that returns the first difference or null. If it finds a difference or fails, and the tree contains
 * mount points, it runs again and skips them. The mount table is therefore never read for a healthy tree.
 */
export function* compareOutsideMounts(
  tree: Handle,
  compare: (mounts: MountPoints) => StorageRoutine<string | null>,
): StorageRoutine<string | null> {
  let outcome: string | FsFailure | null;
  try {
    outcome = yield* compare(NO_MOUNTS);
  } catch (failure) {
    // Only retry if opening or statting a name failed. Linux reports the data loss behind a failed sync only once, so a
    // retry would succeed and hide it.
    if (!(failure instanceof FsFailure) || !LOOKUP_CALLS.includes(failure.call)) throw failure;
    outcome = failure;
  }
  if (outcome === null) return null;
  const mounts = yield* listMounts(tree);
  if (mounts.length > 0) return yield* compare(mounts);
  if (outcome instanceof FsFailure) throw outcome;
  return outcome;
}

/** The file-system calls that look up a name, and can therefore fail because that name is a mount point. */
const LOOKUP_CALLS: readonly FsFailure["call"][] = ["open_directory", "open_file", "stat_name"];
