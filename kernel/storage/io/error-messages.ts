/** Messages for disk error codes: what went wrong, and what the operator can do about it. */
import { escapeBytes } from "../../core/index/format/escape.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";

type DiskFailure = { readonly code: string; readonly detail: string };
type ErrorExplanation = readonly [what: string, remedy: string];

const DISK_MAY_FAIL = "check the kernel log (dmesg): the disk may be failing";
const MOUNT_POINT_EXPLANATION: ErrorExplanation = [
  "a mount point or an overlay is in the way",
  "unmount it; to store versions on a separate volume, mount it at the base directory",
];

/**
 * The description and remedy for each disk error code. Keep this in sync with the table in `docs/reference/problems.md`.
 */
export const DISK_ERROR_EXPLANATIONS = {
  no_space: ["the disk is full", "free up disk space, inodes or quota"],
  read_only: [
    "the file system is read-only",
    "add the directory to ReadWritePaths= in the systemd unit and restart, or check the kernel log (dmesg) and remount it read-write",
  ],
  not_permitted: ["permission denied", "give the server's user read and write access"],
  too_many_open: ["the server has too many open files", "raise its limit (LimitNOFILE= in the systemd unit)"],
  too_many_links: [
    "a file has reached the file system's hard link limit",
    "move the base directory to another file system",
  ],
  missing: ["the file or directory does not exist", "restore it, or mount its file system"],
  already_exists: [
    "a directory that Ciruela did not create already exists at the path",
    "move it away, or unmount it if it is a mount point",
  ],
  not_a_directory: ["found a file or symbolic link where a directory is expected", "move it away"],
  is_a_link: ["found a symbolic link where a directory is expected", "move it away"],
  images_of_other_levels: [
    "versions stored before num-levels was changed occupy this path",
    "restore the previous num-levels, or move their state files out of the database",
  ],
  busy: MOUNT_POINT_EXPLANATION,
  other_device: MOUNT_POINT_EXPLANATION,
  catalog_full: [
    "the server has reached the maximum number of paths that it can announce",
    "remove some paths, or use another base directory",
  ],
  name_too_long: [
    "the path's name is too long for this file system",
    "use a shorter name, or move the base directory to a file system that allows 255-byte names",
  ],
  index_name_too_long: [
    "a file name in the version is too long for this file system",
    "shorten it in the source, or move the base directory to a file system that allows 255-byte names",
  ],
  index_conflict: [
    "two file names in the version collide on this file system",
    "rename one in the source, or move the base directory to a file system that distinguishes case and Unicode forms",
  ],
  clock_behind: [
    "the clock is behind the file times of the previous version",
    "wait a few seconds; if the problem persists, check whether the clock was set back, or see mtime-step in server.yaml",
  ],
  removal_begun: ["the path is still being deleted", "the server retries until the deletion completes"],
  stage_incomplete: [
    "the files on the disk differ from the data that the server wrote",
    "check that no other program writes there, and that the disk is healthy",
  ],
  stage_linked: [
    "another program, such as a snapshot with cp -al, has made a hard link to an incomplete file",
    "exclude .tmp.* from snapshots",
  ],
  stage_unsynced: ["the written files could not be flushed to the disk", DISK_MAY_FAIL],
  io: ["the disk reported an I/O error", DISK_MAY_FAIL],
} as const satisfies Readonly<Record<string, ErrorExplanation>>;

const LISTED_PATHS_MAX = 3;

/** Formats the first few file paths of a list for an error message. */
export function formatFileList(paths: readonly ByteString[]): string {
  const names = paths.slice(0, LISTED_PATHS_MAX).map((path) => {
    const inside = path.slice(1) as ByteString;
    return textOfByteString(inside) ?? escapeBytes(inside);
  });
  return `${names.join(", ")}${paths.length > LISTED_PATHS_MAX ? ", ..." : ""}`;
}

const EXPLANATIONS_BY_CODE: ReadonlyMap<string, ErrorExplanation> = new Map(
  Object.entries(DISK_ERROR_EXPLANATIONS),
);

/**
 * Formats a disk error for an operator. The error code and the operating system's message are included in brackets, so
 * that they can be searched for.
 */
export function describeDiskError(failure: DiskFailure): string {
  const { cause, remedy } = explainDiskError(failure);
  return remedy === null ? cause : `${cause}; ${remedy}`;
}

/** Returns the two parts of `describeDiskError`. An unknown code has no remedy. */
export function explainDiskError({ code, detail }: DiskFailure): {
  readonly cause: string;
  readonly remedy: string | null;
} {
  const explanation = EXPLANATIONS_BY_CODE.get(code);
  if (explanation === undefined) return { cause: `${code}: ${detail}`, remedy: null };
  const [description, remedy] = explanation;
  return { cause: `${description} (${detail === "" ? code : `${code}: ${detail}`})`, remedy };
}
