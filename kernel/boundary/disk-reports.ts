/** The disk errors that a server reports to waiting clients, with the feature `disk-reports`. */
import type { FsCode } from "../storage/io/syscall-types.ts";

/**
 * The number of failed attempts without progress after which a download's error is reported. With the download's backoff,
 * three take 3 seconds. Six take 25, and apply to errors that often pass by themselves.
 */
export const ATTEMPTS_BY_DISK_ERROR: Readonly<Record<string, number>> = {
  read_only: 3,
  not_permitted: 3,
  missing: 3,
  not_a_directory: 3,
  is_a_link: 3,
  no_space: 6,
  io: 6,
} satisfies { readonly [Code in FsCode]?: number };
