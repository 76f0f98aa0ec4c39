/**
 * Chooses the modification times of an image's files. Web servers, browsers, package managers and interpreters detect
 * new content by its mtime, so on any one server, different content at a path must always have a later time.
 *
 *   new content at its path    the signature time in milliseconds, but in a later second than any earlier version
 *   unchanged file             hard-linked, and keeps its time
 *   file from another path     hard-linked if its time is later than that of every earlier version, otherwise copied
 *
 * Web servers compare whole seconds, so "later" means a later second. The milliseconds are for tools such as `make`,
 * which must see output built earlier in the same second as older.
 *
 * The image's root directory gets the latest of these times, and `NAME.floor` records it. A file or image that is
 * removed and later returns therefore gets a later time. A file shared with other images is never modified.
 */
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  close,
  createFile,
  openDirectory,
  orElse,
  read,
  rename,
  statName,
  unless,
  unlessMounted,
  unlink,
  write,
} from "../io/syscalls.ts";
import { refuse } from "../io/storage-error.ts";

/**
 * Maximum time by which a file may be dated ahead of our clock. A client's clock may be wrong, and readers treat
 * far-future times as corruption.
 */
const AHEAD_SECONDS_MAX = 60;
/**
 * Maximum time that a commit waits for the clock to catch up, which is needed when versions arrive faster than one per
 * second.
 */
const WAIT_SECONDS_MAX = 5;
/**
 * If earlier files are up to this far in the future, we assume that the clock was set back and still date new files
 * later. Beyond this, we treat their time as an error.
 */
const SET_BACK_SECONDS_MAX = 600;
const COPY_BYTES = 1024 * 1024;

/**
 * The inputs and running state for dating the files of one commit. Times are in seconds since 1970, unless the name
 * ends in `Ms`.
 */
export type FileTimes = {
  /** The time at which the image was signed, in milliseconds. */
  readonly signedMs: number;
  /**
   * The latest modification time that applications can have seen in earlier versions of this image, in seconds, or 0 if
   * this is the first version.
   */
  readonly seen: number;
  /** The modification time to give files with new content. */
  readonly fresh: number;
  /** Upper limit for any modification time that this commit assigns. */
  readonly limit: number;
  /** The latest modification time of any file in the stage so far. */
  latest: number;
  /**
   * The latest modification time among the stage's hard-linked files, in milliseconds. Their sub-second part comes from
   * the signing time of an earlier version.
   */
  linkedMs: number;
};

/** The parts of a file's status that decide its time in a new version. */
type DatedFile = Pick<FileStat, "identity" | "modified" | "modifiedMs">;

export type TimeBounds = Pick<FileTimes, "seen" | "limit">;

/**
 * Returns conservative time limits for predicting a commit: one that runs at `wallMs` or later has the same `seen` and
 * at least this `limit`.
 */
export function timeBoundsOf(wallMs: number, seen: number): TimeBounds {
  return { seen, limit: Math.max(1, Math.floor(wallMs / 1_000) + AHEAD_SECONDS_MAX) };
}

/**
 * Computes the file times for a commit. Fails with `clock_behind` if the commit must wait a few seconds for the clock.
 * @param signedMs  when the image was signed, in milliseconds since 1970
 * @param wallMs  the current wall-clock time
 */
export function computeFileTimes(signedMs: number, wallMs: number, seen: number): FileTimes {
  const clockLimit = timeBoundsOf(wallMs, seen).limit;
  const later = Math.max(Math.min(Math.floor(signedMs / 1_000), clockLimit), seen + 1);
  const ahead = later - clockLimit;
  if (ahead > 0 && ahead <= WAIT_SECONDS_MAX)
    refuse("clock_behind", `${ahead} s until new files can have later times than the previous version`);
  const fresh = ahead > SET_BACK_SECONDS_MAX ? clockLimit : later;
  return { signedMs, seen, fresh, limit: Math.max(fresh, clockLimit), latest: fresh, linkedMs: 0 };
}

/**
 * Returns the status of the regular file with this name in an older tree, or null if there is none. `folder` is null if
 * that tree has no such directory.
 */
export function* statPreviousFile(directory: Handle | null, name: FileName): StorageRoutine<FileStat | null> {
  const found = directory === null ? null : yield* unless("missing", statName(directory, name));
  return found?.kind === "file" ? found : null;
}

/**
 * Opens a subdirectory of an older tree. Returns null if the name is missing, is not a directory, or is a mount point.
 */
export function* openPreviousDirectory(
  directory: Handle | null,
  name: FileName,
): StorageRoutine<Handle | null> {
  if (directory === null) return null;
  try {
    return yield* unlessMounted(openDirectory(directory, name));
  } catch (failure) {
    if (failure instanceof FsFailure && NOT_A_DIRECTORY_CODES.includes(failure.code)) return null;
    throw failure;
  }
}
const NOT_A_DIRECTORY_CODES: readonly string[] = ["missing", "not_a_directory", "is_a_link", "is_special"];

/**
 * Assigns and returns the modification time, in milliseconds, for a file with new content. `before` is the file that it
 * replaces.
 */
export function assignNewFileTime(times: FileTimes, before: DatedFile | null): number {
  return msOf(times, recordTime(times, Math.max(times.fresh, (before?.modified ?? 0) + 1)));
}

/**
 * Returns the modification time for the image's root directory, which is at least as late as that of any file in this
 * commit.
 */
export function rootDirectoryTimeOf(times: FileTimes): number {
  return Math.max(msOf(times, times.latest), times.linkedMs);
}

function msOf({ signedMs }: FileTimes, seconds: number): number {
  return Math.floor(signedMs / 1_000) === seconds ? signedMs : seconds * 1_000;
}

/**
 * Returns true if a file shared with other images already has an acceptable time, so that it can remain a hard link.
 */
export function canStayLinked(times: TimeBounds, file: DatedFile, before: DatedFile | null): boolean {
  const isSame = file.identity === before?.identity;
  const isLater = file.modified > Math.max(times.seen, before?.modified ?? 0);
  return isSame || (isLater && file.modified <= times.limit);
}

/**
 * Returns true if the file can remain a hard link (see `canStayLinked`), and in that case records its modification time
 * in `times`.
 */
export function acceptSharedFile(times: FileTimes, file: DatedFile, before: DatedFile | null): boolean {
  if (!canStayLinked(times, file, before)) return false;
  if (recordTime(times, file.modified) === file.modified)
    times.linkedMs = Math.max(times.linkedMs, Math.floor(file.modifiedMs));
  return true;
}

function recordTime(times: FileTimes, wanted: number): number {
  const seconds = Math.min(wanted, times.limit);
  times.latest = Math.max(times.latest, seconds);
  return seconds;
}

/** Atomically replaces a hard link with a private copy of the file. After a failure, the link is still in place. */
export function* replaceLinkWithCopy(
  file: Handle,
  size: number,
  dir: Handle,
  name: FileName,
): StorageRoutine<void> {
  const { temporary, copy } = yield* createTemporary(dir);
  try {
    try {
      for (let offset = 0; offset < size; offset += COPY_BYTES) {
        yield* write(copy, offset, yield* read(file, offset, Math.min(COPY_BYTES, size - offset)));
        yield* checkpoint();
      }
    } finally {
      yield* close(copy);
    }
    yield* rename(dir, temporary, dir, name, "replace");
  } catch (failure) {
    yield* orElse(undefined, unlink(dir, temporary));
    throw failure;
  }
}

/**
 * Creates a temporary file under the first unused name. No fixed name is safe, because an image may contain any name.
 */
function* createTemporary(dir: Handle): StorageRoutine<{ temporary: FileName; copy: Handle }> {
  for (let attempt = 0; ; attempt++) {
    const temporary = `.tmp.copy.${attempt}` as FileName;
    const copy = yield* unless("exists", createFile(dir, temporary));
    if (copy !== null) return { temporary, copy };
  }
}
