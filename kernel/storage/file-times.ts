/**
 * Modification times of an image's files, by which readers notice new content: web servers, browsers, package managers
 * and interpreters compare them. At one path on one server other content always has a later time.
 *
 *   new content at its path       the time of the signature, to the millisecond; a later second than all that the path has shown
 *   the file that is there now    linked, with the time that it has
 *   a file of another path        linked where its time is later than all that the path has shown, else copied
 *
 * Web servers compare whole seconds, so these decide what is later. The milliseconds are for `make` and its like: what they have built in
 * the same second, but before the signature, is older.
 *
 * The image's folder has the latest of these times, and `NAME.floor` keeps it. So a file that went away and comes back is
 * later than it was, and an image that was removed, too. A file that other images have is never changed.
 */
import { type FileName, type FileStat, FsFailure, type Handle, type StorageProgram } from "./call.ts";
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
} from "./calls.ts";
import { refuse } from "./refusal.ts";

/** A client's clock may be wrong; readers take a time far ahead of their own for damage. */
const AHEAD_SECONDS_MAX = 60;
/** Versions that come faster than one a second run ahead of the clock: then a commit waits for it. */
const WAIT_SECONDS_MAX = 5;
/** What is further ahead was dated before a clock was set back, and the next file is later. Beyond this it is a mistake. */
const SET_BACK_SECONDS_MAX = 600;
const COPY_BYTES = 1024 * 1024;

/** Seconds since 1970, where the name has no other unit. */
export type FileTimes = {
  /** Of the signature, in milliseconds. */
  readonly signedMs: number;
  /** The latest that readers of the image's path have seen; 0 where there was nothing. */
  readonly seen: number;
  /** Of new content. */
  readonly fresh: number;
  /** No file gets a later one. */
  readonly bound: number;
  /** The latest in the stage, so far. */
  latest: number;
  /** The latest of its linked files, which have the milliseconds of another signature. */
  linkedMs: number;
};

export type TimeBounds = Pick<FileTimes, "seen" | "bound">;

/** A commit at this time or later has the same `seen`, and at least this `bound`. */
export function timeBoundsOf(wallMs: number, seen: number): TimeBounds {
  return { seen, bound: Math.max(1, Math.floor(wallMs / 1_000) + AHEAD_SECONDS_MAX) };
}

/**
 * @param signedMs  when the image was signed, in milliseconds since 1970
 * @param wallMs  what the clock shows
 * Refuses: `clock_behind`, for some seconds.
 */
export function timesOf(signedMs: number, wallMs: number, seen: number): FileTimes {
  const near = timeBoundsOf(wallMs, seen).bound;
  const later = Math.max(Math.min(Math.floor(signedMs / 1_000), near), seen + 1);
  const ahead = later - near;
  if (ahead > 0 && ahead <= WAIT_SECONDS_MAX)
    refuse("clock_behind", `${ahead} s until new files can have later times than the previous version`);
  const fresh = ahead > SET_BACK_SECONDS_MAX ? near : later;
  return { signedMs, seen, fresh, bound: Math.max(fresh, near), latest: fresh, linkedMs: 0 };
}

/** What has the same name in the image that is replaced. `folder` is null where that image has no such folder. */
export function* fileBefore(folder: Handle | null, name: FileName): StorageProgram<FileStat | null> {
  const found = folder === null ? null : yield* unless("missing", statName(folder, name));
  return found?.kind === "file" ? found : null;
}

/** Null if the name is not a directory of this tree: it is missing, of another kind, or a mount point. */
export function* folderBefore(folder: Handle | null, name: FileName): StorageProgram<Handle | null> {
  if (folder === null) return null;
  try {
    return yield* unlessMounted(openDirectory(folder, name));
  } catch (failure) {
    if (failure instanceof FsFailure && NO_FOLDER.includes(failure.code)) return null;
    throw failure;
  }
}
const NO_FOLDER: readonly string[] = ["missing", "not_a_directory", "is_a_link", "is_special"];

/** The time of a file with new content at its path, in milliseconds; `before` is the file that it replaces. */
export function takeFresh(times: FileTimes, before: FileStat | null): number {
  return msOf(times, noted(times, Math.max(times.fresh, (before?.modified ?? 0) + 1)));
}

/** That of the image's folder, which is not older than any file that was dated with it. */
export function latestOf(times: FileTimes): number {
  return Math.max(msOf(times, times.latest), times.linkedMs);
}

function msOf({ signedMs }: FileTimes, seconds: number): number {
  return Math.floor(signedMs / 1_000) === seconds ? signedMs : seconds * 1_000;
}

/** Whether a file that other images have, too, may stay a link to theirs. */
export function canStayLinked(times: TimeBounds, file: FileStat, before: FileStat | null): boolean {
  const isSame = file.identity === before?.identity;
  const isLater = file.modified > Math.max(times.seen, before?.modified ?? 0);
  return isSame || (isLater && file.modified <= times.bound);
}

/** As `canStayLinked`, and records the time of a file that stays linked. */
export function takeShared(times: FileTimes, file: FileStat, before: FileStat | null): boolean {
  if (!canStayLinked(times, file, before)) return false;
  if (noted(times, file.modified) === file.modified)
    times.linkedMs = Math.max(times.linkedMs, Math.floor(file.modifiedMs));
  return true;
}

function noted(times: FileTimes, wanted: number): number {
  const seconds = Math.min(wanted, times.bound);
  times.latest = Math.max(times.latest, seconds);
  return seconds;
}

/** Atomically replaces a link with a copy of the file. After a failure the link is still there. */
export function* copyAlone(file: Handle, size: number, dir: Handle, name: FileName): StorageProgram<void> {
  const { temporary, copy } = yield* createTemporary(dir);
  try {
    try {
      yield* copyBytes(file, size, copy);
    } finally {
      yield* close(copy);
    }
    yield* rename(dir, temporary, dir, name, "replace");
  } catch (failure) {
    yield* orElse(undefined, unlink(dir, temporary));
    throw failure;
  }
}

/** An image may contain any name, so this takes the first one that is free. */
function* createTemporary(dir: Handle): StorageProgram<{ temporary: FileName; copy: Handle }> {
  for (let attempt = 0; ; attempt++) {
    const temporary = `.tmp.copy.${attempt}` as FileName;
    const copy = yield* unless("exists", createFile(dir, temporary));
    if (copy !== null) return { temporary, copy };
  }
}

function* copyBytes(from: Handle, size: number, to: Handle): StorageProgram<void> {
  for (let offset = 0; offset < size; offset += COPY_BYTES) {
    yield* write(to, offset, yield* read(from, offset, Math.min(COPY_BYTES, size - offset)));
    yield* checkpoint();
  }
}
